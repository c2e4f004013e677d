package health

import (
	"testing"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// layerOfText is layerOfCause for an error without a recorded cause.
func layerOfText(message string) int { return layerOfCause(&api.Task{LastError: message}) }

func TestLayerFollowsTheRecordedCause(t *testing.T) {
	for code, want := range map[cause.Code]int{cause.None: route.LayerGovernance, cause.Reported: 0, cause.CheckFailed: route.LayerVerification} {
		if got := layerOfCause(&api.Task{CauseCode: code.String(), LastError: "rejected by the bank"}); got != want {
			t.Errorf("cause %q: layer %d, want %d", code, got, want)
		}
	}
}

package health

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/cluster/streak"
)

func TestLayerOfText(t *testing.T) {
	for message, want := range map[string]int{
		"L4 session: missing_tools: agent b lacks git":           route.LayerSession,
		"QuorateError: L7 quota_exceeded: fleet web is full":     route.LayerGovernance,
		`Error code: 429 - {"layer": 2, "code": "budget_spent"}`: route.LayerCommunication,
		"Error code: 401 - invalid x-api-key":                    route.LayerCommunication,
		"dial tcp: lookup billing.internal: no such host":        route.LayerDiscovery,
		"the task it waited for, t1, is failed":                  route.LayerCoordination,
		"its check t2 is failed":                                 route.LayerVerification,
		"order 401 is out of stock":                              0,
		"L2 cache: miss":                                         0,
		"":                                                       0,
	} {
		if got := layerOfText(message); got != want {
			t.Errorf("%q: layer %d, want %d", message, got, want)
		}
	}
}

func TestNoFleetCrowdsOutAnotherDiagnosis(t *testing.T) {
	var all []streak.Streak
	for i := range 2 * maxDiagnosedStreaks {
		all = append(all, streak.Streak{Key: streak.Key{Kind: streak.Attempt, Fleet: "noisy", Subject: fmt.Sprint(i)}})
	}
	all = append(all, streak.Streak{Key: streak.Key{Kind: streak.Attempt, Fleet: "quiet"}})
	if list := diagnosable(all); len(list) != maxDiagnosedStreaks || list[1].Fleet != "quiet" {
		t.Errorf("%d streaks, the second of fleet %s, want %d and quiet", len(list), list[1].Fleet, maxDiagnosedStreaks)
	}
}

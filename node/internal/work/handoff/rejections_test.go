package handoff

import (
	"testing"

	"github.com/quorate/quorate/node/internal/cluster/streak"
)

func TestOldestRejectionIsDropped(t *testing.T) {
	var n Handoffs
	for i := range uint64(maxRejections + 1) {
		n.rejections.add(rejection{Failure: streak.Failure{Task: "t", Serial: i}})
	}
	if list := n.rejections.after("t", -1); len(list) != maxRejections || list[0].Serial != 1 {
		t.Errorf("%d rejections, starting at %d, want %d, starting at 1", len(list), list[0].Serial, maxRejections)
	}
}

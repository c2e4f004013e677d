package health

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestShardMovesUntilItsVotersHaveAppliedTheChange(t *testing.T) {
	view := func(node string, voters ...uint64) stats {
		return stats{NodeID: node, Voters: map[uint32][]uint64{1: voters}}
	}
	shard := &api.ShardStatus{Shard: 1, Voters: []string{"n1", "n2", "n3"}}
	for name, c := range map[string]struct {
		other stats
		want  bool
	}{
		"applied":       {view("n2", 1, 2, 3), false},
		"not applied":   {view("n2", 1, 2), true},
		"former voter":  {view("n4", 1, 2, 4), false},
		"older release": {stats{NodeID: "n2"}, false},
	} {
		if got := votersDisagree(shard, map[uint64]stats{1: view("n1", 1, 2, 3), 2: c.other}); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

package health

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestEachShardCountsOnce(t *testing.T) {
	failed := func(k int) taskCounts { return taskCounts{Tasks: map[string]int{"failed": k}} }
	both := []api.ShardStatus{{Shard: 1, Term: 1}, {Shard: 2, Term: 1}}
	first := stats{Led: both, Shards: map[uint32]taskCounts{1: failed(1), 2: failed(10)}}
	older := stats{Led: both, taskCounts: failed(11)}
	successor := stats{Led: []api.ShardStatus{{Shard: 2, Term: 2}}, Shards: map[uint32]taskCounts{2: failed(20)}}
	loading := stats{Led: successor.Led, Shards: map[uint32]taskCounts{}}
	for name, c := range map[string]struct {
		all     map[uint64]stats
		want    int
		missing []uint32
	}{
		"two leaders":           {map[uint64]stats{1: first, 2: successor}, 21, nil},
		"silent leader":         {map[uint64]stats{2: successor}, 20, []uint32{1}},
		"leader still loading":  {map[uint64]stats{1: first, 2: loading}, 1, []uint32{2}},
		"older release":         {map[uint64]stats{1: older}, 11, nil},
		"deposed older release": {map[uint64]stats{1: older, 2: successor}, 20, []uint32{1}},
	} {
		parts, missing := disjointCounts(c.all, 3)
		got := mergeSurveys(parts, nil).of("").DeadLetters // without a count of its own, a part's failed tasks are dead letters
		if got != c.want || !slices.Equal(missing, c.missing) {
			t.Errorf("%s: %d without shards %v, want %d without %v", name, got, missing, c.want, c.missing)
		}
	}
}

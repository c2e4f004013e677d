package task

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/shard"
)

func TestBacklogSnapshotIgnoresLaterCommands(t *testing.T) {
	for name, change := range map[string]func(*testing.T, *pagedTwin, shard.TaskID){
		"cancel":   func(t *testing.T, p *pagedTwin, id shard.TaskID) { p.must(t, &Cancel{ID: id, By: "ann"}) },
		"page out": func(t *testing.T, p *pagedTwin, _ shard.TaskID) { p.checkpoint() },
		"raise epochs": func(t *testing.T, p *pagedTwin, _ shard.TaskID) {
			p.now++
			p.raiseLazily(7 << EpochTermShift)
		},
	} {
		t.Run(name, func(t *testing.T) {
			p, ids := pagedBacklog(t)
			for i := 0; i < len(ids); i += 50 { // these tasks stay in memory
				p.must(t, &Fail{ID: ids[i], Agent: "a", Epoch: 1, Retryable: true})
			}
			want := slices.Collect(p.Live)
			_, backlog := p.Backlog()
			r := testseed.Rand(1, 1)
			for len(want) > 0 {
				at := r.IntN(2) * r.IntN(len(want))
				id := want[at].ID
				change(t, p, id)
				var got PackedBrief
				if at == 0 {
					got, _ = backlog.Next()
				} else {
					got, _ = backlog.Take(id)
				}
				if got.Unpack() != want[at] {
					t.Fatalf("position %d: got %+v, want %+v", at, got.Unpack(), want[at])
				}
				want = slices.Delete(want, at, at+1)
				if _, again := backlog.Take(id); again || backlog.Len() != len(want) {
					t.Fatalf("returned twice: %t; %d tasks are left, want %d", again, backlog.Len(), len(want))
				}
			}
			if _, more := backlog.Next(); more {
				t.Error("an empty backlog returned a task")
			}
		})
	}
}

package task

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// FindRelatives agrees with a scan of every task, with and without an index, and marks survive checkpoints.
func TestRelativesMatchAFullScan(t *testing.T) {
	for seed := range uint64(20) {
		rng, cold := testseed.Rand(seed, 2), ledgertest.NewMemCold()
		s, at := NewTasks(1, cold, func([]byte) {}), shard.At{Term: 1, TimeMillis: 1000}
		s.low.scanTasks = 20
		s.low.blockTasks = 2
		s.summaries = s.newSummaries(true)
		apply := func(c shard.Command) {
			at.Index++
			at.TimeMillis++
			s.Apply(at, c.Append(nil), nil)
		}
		apply(&shard.Format{Version: shard.Format8})
		var ids []shard.TaskID
		marked := map[shard.TaskID]bool{}
		pick := func() shard.TaskID { return ids[rng.IntN(len(ids))] }
		relation := func() Relation {
			return Relation{Fleet: fmt.Sprint("f", rng.IntN(2)), Session: fmt.Sprint("s", rng.IntN(30)), SinceMillis: 1000 + rng.Int64N(800)}
		}
		for i := range uint64(200) {
			r := relation()
			d := &Declare{ID: shard.NewTaskID(1, at.TimeMillis, i), Spec: Spec{Fleet: r.Fleet, Session: r.Session, Action: "a", Target: "b", Guarantee: shard.AtLeastOnce, LeaseMillis: 1000}}
			if i > 0 && rng.IntN(3) == 0 {
				d.Spec.After = []shard.TaskID{pick(), pick()}
			}
			apply(d)
			ids = append(ids, d.ID)
			apply(&Cancel{ID: pick(), By: "ann"})
			id := pick()
			marked[id] = true
			apply(&MarkSessionGap{IDs: []shard.TaskID{id}})
			if rng.IntN(100) == 0 {
				puts, deletes, meta := s.Freeze()
				cold.Write(puts, deletes)
				if err := s.Restore(meta); err != nil {
					t.Fatal(err)
				}
			}
		}
		for more := seed%2 == 0; more; {
			more = must(s.MaintainIndex(1 << 20))
		}
		search := RelativeSearch{Except: ids[150:170]}
		for range 40 {
			search.Relations = append(search.Relations, relation(), Relation{Dependency: pick(), SinceMillis: relation().SinceMillis})
		}
		for must(s.FindRelatives(&search)) {
		}
		want := make([]shard.TaskID, len(search.Relations))
		for _, x := range must(s.List(Query{})) {
			if x.SessionGap != marked[x.ID] {
				t.Fatalf("seed %d: task %s has the mark: %v, want %v", seed, x.ID, x.SessionGap, marked[x.ID])
			}
			for k, r := range search.Relations {
				related := r.Fleet == x.Spec.Fleet && r.Session == x.Spec.Session || slices.Contains(x.Spec.After, r.Dependency)
				active := !x.State.Terminal() || x.CompletedMillis >= r.SinceMillis
				if related && active && !slices.Contains(search.Except, x.ID) {
					want[k] = x.ID
				}
			}
		}
		if !slices.Equal(search.Relatives, want) || slices.MaxFunc(want, shard.TaskID.Compare).IsZero() {
			t.Fatalf("seed %d: got %v, want %v with a match", seed, search.Relatives, want)
		}
	}
}

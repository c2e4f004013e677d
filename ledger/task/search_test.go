package task

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

func findAll(t testing.TB, s *Tasks, q Search) (ids []shard.TaskID, cost int) {
	t.Helper()
	for {
		found, err := s.Find(&q)
		if err != nil || q.Limit > 0 && len(found.Tasks) > q.Limit {
			t.Fatalf("%+v: %d tasks, %v", q, len(found.Tasks), err)
		}
		for i := range found.Tasks {
			ids = append(ids, found.Tasks[i].ID)
		}
		cost += found.Cost
		if !found.More {
			return ids, cost
		}
	}
}

func buildIndex(t testing.TB, s *Tasks, maxBytes int64) {
	t.Helper()
	for {
		if more, err := s.MaintainIndex(maxBytes); err != nil {
			t.Fatal(err)
		} else if !more {
			return
		}
	}
}

// plainMatch defines a search without the index. It applies the overlays to x.
func plainMatch(s *Tasks, q *Search, x *Task) bool {
	for _, o := range q.Overlays {
		if o.ID == x.ID && !x.State.Terminal() && x.State != shard.StateRunning {
			x.State, x.Agent, x.Error = o.State, o.Agent, cmp.Or(o.Error, x.Error)
		}
	}
	spec, id := &x.Spec, x.ID.String()
	is := func(want string, have ...string) bool { return want == "" || slices.Contains(have, want) }
	hasKey := func(key string) bool {
		owner, _, _ := s.PeekKey(spec.Fleet, key)
		return owner.ID == x.ID
	}
	in := func(r TimeRange, millis int64) bool {
		return r.FromMillis <= millis && millis < cmp.Or(r.ToMillis, math.MaxInt64)
	}
	action, _, _ := strings.Cut(spec.Action, "@")
	return !slices.Contains([]bool{
		is(q.Fleet, spec.Fleet), is(q.Action, spec.Action, action), is(q.Target, spec.Target), is(q.Agent, x.Agent), is(q.Session, spec.Session),
		!slices.Contains(q.Hidden, spec.Fleet),
		len(q.States) == 0 || slices.Contains(q.States, x.State),
		q.Parent.IsZero() || q.Parent == spec.Parent,
		is(q.Customer, shard.DecodeProvenance(spec.Provenance).Customer),
		!q.NoParent || spec.Parent.IsZero(),
		q.Key == "" || hasKey(q.Key),
		strings.HasSuffix(id, q.IDSuffix),
		is(q.Name, id, id[21:], x.Agent, spec.Session, action, spec.Target, action+":"+spec.Target) || hasKey(q.Name),
		in(q.Created, x.CreatedMillis),
		q.Finished == TimeRange{} || x.State.Terminal() && in(q.Finished, x.CompletedMillis),
		!q.DeadLetters || x.DeadLetter(),
		!q.RollbackFailed || x.Txn != nil && x.Txn.Stuck,
		!q.Retrying || x.Error != "" && is(x.State.String(), "submitted", "ready", "assigned", "running"),
		q.Text == nil || q.Text([]byte(x.Error), []byte(spec.Description)),
		x.ID.Compare(q.After) > 0,
		q.Before.IsZero() || x.ID.Compare(q.Before) < 0,
	}, false)
}

func randomSearch(r *rand.Rand, all []Task) Search {
	x, y := &all[r.IntN(len(all))], &all[r.IntN(len(all))]
	spec, id := &x.Spec, x.ID.String()
	action, _, _ := strings.Cut(spec.Action, "@")
	oneOf := func(names ...string) string { return names[r.IntN(len(names))] }
	q := Search{Descending: r.IntN(2) == 0, Limit: r.IntN(3) * (1 + r.IntN(20))}
	conditions := []func(){
		func() { q.Fleet = spec.Fleet },
		func() { q.Hidden = []string{y.Spec.Fleet} },
		func() { q.Action = oneOf(action, spec.Action) },
		func() { q.Target = spec.Target },
		func() { q.Agent = oneOf(x.Agent, "holder") },
		func() { q.Session = spec.Session },
		func() { q.Parent = spec.Parent },
		func() { q.Customer = oneOf("c1", "c2") },
		func() { q.NoParent = true },
		func() { q.States = []shard.State{x.State} },
		func() { q.States = []shard.State{y.State, shard.StateAssigned} },
		func() { q.Key = spec.Key },
		func() { q.IDSuffix = oneOf(id, id[21:], id[12:]) },
		func() {
			q.Name = oneOf(id, id[21:], spec.Key, x.Agent, "holder", spec.Session, action, spec.Target, action+":"+spec.Target)
		},
		func() { q.Created = TimeRange{x.CreatedMillis * r.Int64N(2), y.CreatedMillis * r.Int64N(2)} },
		func() { q.Finished = TimeRange{x.CompletedMillis, y.CompletedMillis} },
		func() { q.DeadLetters = true },
		func() { q.RollbackFailed = true },
		func() { q.Retrying = true },
		func() { q.Text = func(err, _ []byte) bool { return bytes.Contains(err, []byte("error")) } },
		func() { q.After = y.ID },
		func() { q.Before = x.ID },
	}
	for range r.IntN(4) {
		conditions[r.IntN(len(conditions))]()
	}
	for i := r.IntN(2 * len(all)); i < len(all); i += 1 + r.IntN(20) {
		q.Overlays = append(q.Overlays, Overlay{all[i].ID, []shard.State{shard.StateAssigned, shard.StateSubmitted}[r.IntN(2)], "holder", oneOf("", "error")})
	}
	return q
}

// checkSearches compares lists and counts by the index with a plain scan.
func checkSearches(t testing.TB, s *Tasks, r *rand.Rand, searches int) {
	t.Helper()
	all, err := s.List(Query{Peek: true})
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < searches && len(all) > 0; i++ {
		var q Search
		if i > 0 {
			q = randomSearch(r, all)
		}
		var want []shard.TaskID
		counts, wantCounts := map[TaskTally]int{}, map[TaskTally]int{}
		for _, x := range all {
			if plainMatch(s, &q, &x) {
				want = append(want, x.ID)
				wantCounts[TaskTally{x.Spec.Fleet, x.State, x.DeadLetter(), 0}]++
			}
		}
		if q.Descending {
			slices.Reverse(want)
		}
		if got, _ := findAll(t, s, q); !slices.Equal(got, want) {
			t.Fatalf("%+v\nfound %v\nwant  %v", q, got, want)
		}
		q.Count = func(x TaskTally) { counts[TaskTally{x.Fleet, x.State, x.DeadLetter, 0}] += x.Tasks }
		findAll(t, s, q)
		if !maps.Equal(counts, wantCounts) {
			t.Fatalf("%+v\ncounted %v\nwant    %v", q, counts, wantCounts)
		}
	}
}

// checkTallies lets every golden script check that its commands keep the index current.
func checkTallies(t testing.TB, s *Tasks) {
	t.Helper()
	buildIndex(t, s, math.MaxInt64)
	checkSearches(t, s, testseed.Rand(s.index, 4), 3)
}

func setBlockTasks(t *testing.T, tasks int) {
	was := blockTasks
	t.Cleanup(func() { blockTasks = was })
	blockTasks = tasks
}

// The log is interleaved with checkpoints, paging, crashes, snapshots and single steps of the index's upkeep.
func TestFindEqualsScan(t *testing.T) {
	for seed := range uint64(*seedsFlag) {
		setBlockTasks(t, 1+int(seed%3))
		r := testseed.Rand(seed, 2)
		log, at := randomLog(r, 1500)
		log[0] = (&shard.Format{Version: []uint8{shard.FormatNow, shard.Format5}[seed%2]}).Append(nil)
		p := newReplica(t)
		for i := 0; i < len(log); i = p.disturb(t, r, i+1) {
			p.s.Apply(at[i], log[i], nil)
			for range r.IntN(8) {
				if _, err := p.s.MaintainIndex(r.Int64N(1 << 25)); err != nil {
					t.Fatal(err)
				}
			}
			if r.IntN(40) == 0 {
				checkSearches(t, p.s, r, 10)
			}
		}
	}
}

func indexedID(i int) shard.TaskID { return shard.NewTaskID(1, int64(i+1), wire.Mix(uint64(i), 1)) }

// indexedShard returns a checkpointed shard. change adapts a task, and returns the command to apply to it, if any.
func indexedShard(t *testing.T, tasks int, change func(i int, s *Spec) shard.Command) *pagedTwin {
	p := newPagedTwin(t, 1, ledgertest.NewMemCold(), nil)
	p.must(t, &shard.Format{Version: shard.FormatNow})
	for i := range tasks {
		spec := testSpec()
		c := change(i, &spec)
		p.must(t, submitOf(indexedID(i), spec))
		if c != nil {
			p.must(t, c)
		}
	}
	p.checkpoint()
	return p
}

func TestFindBeyondTheLimitsOfASegment(t *testing.T) {
	setBlockTasks(t, 16)
	r := testseed.Rand(1, 3)
	p := indexedShard(t, 3*maxFailures, func(i int, s *Spec) shard.Command {
		s.Fleet, s.Action, s.Target = fmt.Sprint("f", r.IntN(3*maxClasses)), fmt.Sprint("a", r.IntN(9), "@v", i%2), fmt.Sprint("t", r.IntN(99))
		s.Session, s.Parent = fmt.Sprint("s", r.IntN(500)), indexedID(r.IntN(50)+1e6)
		if i%4 == 0 {
			return nil
		}
		return &Fail{ID: indexedID(i), Agent: fmt.Sprint("w", r.IntN(300)), Epoch: 1, Error: "error", Retryable: i%7 == 0}
	})
	if g := p.summaries.segments[0]; !g.manyFailures || len(g.classes) != 2*maxClasses+1 {
		t.Fatalf("%d failures and %d classes; want both at their limits", len(g.failures), len(g.classes))
	}
	checkSearches(t, p.Tasks, r, 60)
	limit := p.summaries.bytes() - 1
	buildIndex(t, p.Tasks, limit)
	if got := p.summaries.bytes(); got > limit || p.summaries.segments[1].names.dropped {
		t.Errorf("the index has %d bytes; want at most %d, with the newest names", got, limit)
	}
	checkSearches(t, p.Tasks, r, 30)
}

func TestFindCostsWhatItReturns(t *testing.T) {
	setBlockTasks(t, 16)
	const tasks, rare = 4000, 1234
	p := indexedShard(t, tasks, func(i int, s *Spec) shard.Command {
		s.Key, s.Session = fmt.Sprint("k", i), fmt.Sprint("s", i)
		if i == rare || i == rare+1 {
			s.Action, s.Parent = "rare", indexedID(0)
			return &Fail{ID: indexedID(i), Agent: "odd", Epoch: 1, Error: "error", Retryable: i > rare}
		}
		if i%2 == 0 {
			return nil
		}
		return &Complete{ID: indexedID(i), Agent: "usual", Epoch: 1}
	})
	x, _, _ := p.Task(indexedID(rare))
	at, count := TimeRange{x.CreatedMillis, x.CompletedMillis + 1}, func(TaskTally) {}
	restarted := newPagedTwin(t, 1, p.rows, p.checkpoint())
	restarted.rows.Fail = ledgertest.ErrDisk
	if _, err := restarted.MaintainIndex(math.MaxInt64); !errors.Is(err, ledgertest.ErrDisk) {
		t.Fatalf("building from a failing disk: %v", err)
	}
	restarted.rows.Fail = nil
	buildIndex(t, restarted.Tasks, math.MaxInt64)
	for _, q := range []Search{{States: []shard.State{shard.StateFailed}}, {Session: x.Spec.Session}, {Action: "rare"}, {Agent: "odd"}, {Key: x.Spec.Key},
		{IDSuffix: x.ID.String()[21:]}, {Name: x.Spec.Key}, {Created: at}, {Finished: at}, {DeadLetters: true}, {Retrying: true}, {Parent: indexedID(0)},
		{Count: count, Fleet: "default", Action: "vet", States: []shard.State{shard.StateReady}}, {Count: count, Created: TimeRange{FromMillis: at.FromMillis}}} {
		for _, s := range []*pagedTwin{p, restarted} {
			if ids, cost := findAll(t, s.Tasks, q); cost > 100 || len(ids) == 0 && q.Count == nil {
				t.Errorf("%+v found %d of %d tasks at a cost of %d; want at most 100", q, len(ids), tasks, cost)
			}
		}
	}
}

func TestIndexShrinksAndSplits(t *testing.T) {
	setBlockTasks(t, 4)
	evict := Evict{BeforeMillis: math.MaxInt64}
	p := indexedShard(t, maxEvict, func(i int, _ *Spec) shard.Command {
		evict.IDs = append(evict.IDs, indexedID(i))
		return &Cancel{ID: indexedID(i)}
	})
	p.must(t, &evict)
	buildIndex(t, p.Tasks, math.MaxInt64)
	if got := p.summaries.bytes(); got != blockBytes {
		t.Errorf("the index of no tasks has %d bytes, want %d", got, blockBytes)
	}
	p.checkpoint()
	for i := range 2 * maxBlockGrowth * blockTasks { // older than the newest ID, so all in one block
		p.must(t, submitOf(indexedID(i), testSpec()))
	}
	buildIndex(t, p.Tasks, math.MaxInt64)
	if got := len(p.summaries.segments[0].blocks); got != 2*maxBlockGrowth {
		t.Errorf("%d blocks, want %d", got, 2*maxBlockGrowth)
	}
}

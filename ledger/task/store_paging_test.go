package task

import (
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// pagedTwin is a replica that pages out every waiting task after each command.
type pagedTwin struct {
	*Tasks
	rows *ledgertest.MemCold
}

func newPagedTwin(t testing.TB, shard uint32, from *ledgertest.MemCold, meta []byte) *pagedTwin {
	rows := &ledgertest.MemCold{Keys: slices.Clone(from.Keys), Rows: maps.Clone(from.Rows)}
	p := &pagedTwin{NewTasks(shard, rows, func([]byte) {}), rows}
	p.SetCacheBytes(1)
	if err := p.Restore(meta); err != nil {
		t.Fatal(err)
	}
	return p
}

func (p *pagedTwin) checkpoint() (meta []byte) {
	puts, deletes, meta := p.Freeze()
	p.rows.Write(puts, deletes)
	p.Thaw()
	return meta
}

// applyBeside applies a command to s and to the twin, and checks that they agree.
func (p *pagedTwin) applyBeside(t testing.TB, s *Tasks, at shard.At, cmd []byte) (shard.Outcome, []Event) {
	t.Helper()
	p.changes = s.changes
	want, wantEvents := s.Apply(at, cmd, nil)
	got, events := p.Apply(at, cmd, nil)
	if got != want || !reflect.DeepEqual(events, wantEvents) || p.changes != s.changes {
		t.Fatalf("command of kind %d, paged out: %+v %+v\nin memory: %+v %+v", cmd[1], got, events, want, wantEvents)
	}
	p.checkpoint()
	if got, want := readsOf(p.Tasks), readsOf(s); !reflect.DeepEqual(got, want) {
		t.Fatalf("after a command of kind %d, paged out: %+v\nin memory: %+v", cmd[1], got, want)
	}
	return want, wantEvents
}

// readsOf returns the results of the read methods that cover unfinished tasks.
func readsOf(s *Tasks) []any {
	children, _, _ := s.Kin(KinOf{}, shard.TaskID{})
	questions, _, _, _, _ := s.Questions("", shard.TaskID{}, 0)
	live := slices.Collect(s.Live)
	reads := []any{s.Digest(), live, children, len(questions), len(slices.Collect(s.Pins))}
	for _, b := range live[max(len(live)-3, 0):] {
		var offer Task
		task, _, _ := s.Task(b.ID)
		spec := &task.Spec
		session, _, _ := s.Kin(KinOf{b.Fleet, spec.Session}, shard.TaskID{})
		like, _ := s.List(Query{States: []shard.State{b.State}, Action: spec.Action, Target: spec.Target, Agent: task.Agent, Session: spec.Session, Parent: spec.Parent, Limit: 3})
		reads = append(reads, s.Offer(&b.ID, &offer), *spec, session, len(like), s.LiveKey(b.Fleet, spec.Key), s.Waiting(b.Fleet, []shard.TaskID{b.ID})[b.Fleet],
			s.AcceptsLate(b.ID, task.Agent, task.Epoch), s.EndedBy(&Claim{ID: b.ID, Agent: task.Agent, Epoch: task.Epoch}))
	}
	return reads
}

func TestPagingChangesNoDecision(t *testing.T) {
	for seed := range uint64(*seedsFlag) {
		r := testseed.Rand(seed, 1)
		log, at := randomLog(r, 600)
		s, _ := newTestTasks(t, 1, ledgertest.NewMemCold())
		p := newPagedTwin(t, 1, ledgertest.NewMemCold(), nil)
		p.applyBeside(t, s, shard.At{}, (&shard.Format{Version: []uint8{shard.FormatNow, shard.Format5}[seed%2]}).Append(nil))
		for i := range log {
			switch r.IntN(60) {
			case 0:
				log[i] = lossWithFloor((1 + r.Uint64N(9)) << EpochTermShift).Append(nil)
			case 1:
				log[i] = (&shard.ClockStep{ToMillis: s.now + 100}).Append(nil)
			case 3:
				log[i] = (&ClockStepSince{ToMillis: s.now + 100, SinceMillis: max(s.now-r.Int64N(200), 0)}).Append(nil)
			case 2:
				if at[i].Index != s.index { // a replica restarts only between log entries
					p = newPagedTwin(t, 1, p.rows, p.checkpoint())
				}
			}
			p.applyBeside(t, s, at[i], log[i])
		}
		checkInvariants(t, p.Tasks)
	}
}

func (p *pagedTwin) must(t *testing.T, c shard.Command) {
	t.Helper()
	if o, _ := p.Apply(shard.At{Index: p.index + 1, Term: 1, TimeMillis: p.now + 1}, c.Append(nil), nil); o.Code != shard.OK {
		t.Fatalf("%T: %+v", c, o)
	}
}

// pagedBacklog returns a shard whose tasks were paged out in random order, and their sorted IDs.
func pagedBacklog(t *testing.T) (*pagedTwin, []shard.TaskID) {
	p, ids := newPagedTwin(t, 1, ledgertest.NewMemCold(), nil), make([]shard.TaskID, 4*maxStubRun)
	p.must(t, &shard.Format{Version: shard.FormatNow})
	for _, i := range testseed.Rand(1, 1).Perm(len(ids)) {
		spec := testSpec()
		ids[i], spec.Key = shard.NewTaskID(1, 1, uint64(i)), fmt.Sprint(i)
		p.must(t, submitOf(ids[i], spec))
	}
	p.checkpoint()
	return p, ids
}

func TestBacklogStaysOnDisk(t *testing.T) {
	p, ids := pagedBacklog(t)
	if listed := checkList(t, p.Tasks, Query{}); len(listed) != len(ids) {
		t.Errorf("%d tasks are listed", len(listed))
	}
	before, counted := p.rows.Gets.Load(), 0
	_, err := p.Count(Query{Fleet: "default"}, func(string, shard.State) { counted++ })
	for _, q := range []Query{{Fleet: "other"}, {Action: "other"}, {Session: "s"}, {Agent: "a"}, {Parent: ids[0]}} {
		checkList(t, p.Tasks, q)
	}
	const floor = 7 << EpochTermShift
	p.must(t, &shard.ClockStep{ToMillis: p.now + 1000})
	p.must(t, lossWithFloor(floor))
	reads := p.rows.Gets.Load() - before - 1 // without skippedTimeRow
	if err != nil || reads != 0 || counted != len(ids) || p.slab.used != 0 {
		t.Errorf("%d reads, %d tasks counted, %d in memory: %v", reads, counted, p.slab.used, err)
	}
	p = newPagedTwin(t, 1, p.rows, p.checkpoint())
	if len(p.slab.chunks) != 0 || p.Waiting("", ids[:1])["default"].Tasks != int64(len(ids)-1) {
		t.Errorf("after a restart: %d chunks of entries, %+v", len(p.slab.chunks), p.Waiting("", nil))
	}
	if o, _ := p.Apply(shard.At{}, (&Complete{ID: ids[0], Agent: "old", Epoch: floor}).Append(nil), nil); o.Code != shard.StaleLease || p.slab.used != 0 {
		t.Errorf("a holder from the lost history: %+v, %d tasks in memory", o, p.slab.used)
	}
}

// Between Freeze and Thaw, a changed task looks saved while Cold still has its old row.
func TestNothingIsPagedOutDuringACheckpoint(t *testing.T) {
	p, ids := pagedBacklog(t)
	p.SetCacheBytes(4 * entryBytes)
	p.must(t, &Fail{ID: ids[0], Agent: "a", Epoch: 1, Retryable: true})
	puts, deletes, _ := p.Freeze()
	for _, id := range ids[1:9] { // overflows the cache
		p.must(t, &Cancel{ID: id})
	}
	if task, _, err := p.Task(ids[0]); err != nil || task.Attempts != 1 {
		t.Errorf("during the checkpoint: %d attempts, %v; want 1", task.Attempts, err)
	}
	p.rows.Write(puts, deletes)
	p.Thaw()
	if p.stubs.find(ids[0]) == nil {
		t.Error("the task stays in memory after the checkpoint")
	}
}

func TestReadAhead(t *testing.T) {
	p, ids := pagedBacklog(t)
	outdated := p.PlanReadAhead(ids[0])
	outdated.Read()
	p.must(t, &Fail{ID: ids[0], Agent: "a", Epoch: 1, Retryable: true})
	p.checkpoint()
	p.FinishReadAhead(outdated)
	if task, _, _ := p.Task(ids[0]); task.Attempts != 1 {
		t.Fatalf("an outdated row was paged in: %+v", task)
	}
	p.SetCacheBytes(1 << 20)
	before, scans := p.rows.Gets.Load(), 0
	for _, id := range ids[1:] {
		c := &Complete{ID: id, Agent: "a", Epoch: 1}
		if r := p.PlanReadAhead(CommandTask(c.Append(nil))); r != nil {
			r.Read()
			p.FinishReadAhead(r)
			scans++
		}
		p.must(t, c)
	}
	if reads := p.rows.Gets.Load() - before; reads != 0 || scans != len(ids)/readAheadTasks {
		t.Errorf("%d reads and %d scans", reads, scans)
	}
	checkInvariants(t, p.Tasks)
}

func TestPackedBriefsKeepAnyTime(t *testing.T) {
	const now = 1_790_000_000_000
	times := []int64{0, 1, -1, now - 1, now, now + 5, now + maxDelayMillis, math.MaxInt64, math.MinInt64}
	var packer BriefPacker
	r := testseed.Rand(1, 1)
	for range 20_000 {
		b := Brief{ID: shard.NewTaskID(1, now, r.Uint64()), Fleet: "f", Epoch: r.Uint64N(3)}
		for _, millis := range b.times() {
			*millis = times[r.IntN(len(times))]
		}
		if p, _ := packer.Pack(b); p.Unpack() != b {
			t.Fatalf("%+v became %+v", b, p.Unpack())
		}
	}
}

func lossWithFloor(floor uint64) *shard.ClusterRestored {
	return &shard.ClusterRestored{ClusterID: [16]byte{1}, Name: "c", Shards: 2, EpochFloor: floor, Members: []shard.Node{{RaftID: 1, NodeID: "n1"}}}
}

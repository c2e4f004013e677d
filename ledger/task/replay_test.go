package task

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

var (
	seedFlag  = flag.Uint64("seed", 0, "run the replay test with this seed only")
	seedsFlag = flag.Int("seeds", 2, "number of seeds that the replay test runs")
	opsFlag   = flag.Int("ops", 4000, "commands a replay test applies")
)

const commandsPerEntry = 3

// randomLog generates n commands for a few dozen tasks. Most are valid; some are malformed or target
// finished or unknown tasks. Half of the records use version 1, and a quarter of the commands run
// in the newest format. Another n/4 commands follow, with a restore and [newerCommands] among them.
func randomLog(r *rand.Rand, n int) (log [][]byte, at []shard.At) {
	var ids []shard.TaskID
	now, ledgerTime := int64(1_000_000), int64(0)
	newer := newerCommands{r: r}
	restoreAt := (n + n/8) / commandsPerEntry * commandsPerEntry // it starts its entry: only this test checkpoints within one
	pick := func() shard.TaskID { return pickTask(r, ids, now) }
	for i := range n + n/4 {
		if now += r.Int64N(300); r.IntN(20) == 0 {
			now -= 1000 // a proposer whose clock is behind
		}
		var c shard.Command
		agent, epoch := fmt.Sprintf("w%d", r.IntN(3)), uint64(r.IntN(6))
		switch k := r.IntN(26); k {
		case 0, 1, 2, 3:
			s := randomLogSpec(r, n, now)
			id := shard.NewTaskID(1, now-r.Int64N(2000), r.Uint64())
			if r.IntN(10) == 0 && len(ids) > 0 {
				id = ids[r.IntN(len(ids))]
			}
			ids = append(ids, id)
			c = submitOf(id, s)
		case 4, 5, 6, 7:
			c = &Complete{ID: pick(), Agent: agent, Epoch: epoch, Result: []byte(fmt.Sprintf(`{"n":%d}`, i)), Node: "n1"}
		case 8, 9:
			c = &Fail{ID: pick(), Agent: agent, Epoch: epoch, Error: fmt.Sprintf("error %d", i), Retryable: r.IntN(4) > 0}
		case 10:
			c = &Expire{ID: pick(), Agent: agent, Epoch: epoch}
		case 11:
			c = &Due{ID: pick()}
		case 12:
			c = &Timeout{ID: pick()}
		case 13:
			four := Evict{BeforeMillis: now - r.Int64N(2000), IDs: []shard.TaskID{pick(), pick(), pick(), pick()}}
			c = []shard.Command{&Cancel{ID: pick(), By: "someone"}, &Erase{ID: pick(), By: "someone", Reason: "asked to"}, &four, (*EvictSettled)(&four)}[r.IntN(4)]
		case 14:
			c = &Retry{ID: pick(), By: "someone"}
		case 15:
			c = &Refused{ID: pick(), Agent: agent, Epoch: epoch, Verb: "renew", Code: shard.StaleLease}
		default:
			c = randomTxn(r, pick, agent, now)
			if d, ok := c.(*Declare); ok {
				ids = append(ids, d.ID)
			}
		}
		ledgerTime = max(ledgerTime, now)
		switch {
		case i == n/2:
			c = &shard.AuditFormat{Version: shard.AuditFormatNow}
		case i == n*3/4:
			c = &shard.Format{Version: shard.FormatNow}
		case i >= restoreAt-2 && i <= restoreAt:
			c = newer.nextOfRestore(restoreAt-i, ledgerTime)
		case i >= n && r.IntN(3) == 0:
			c = newer.next(now, pick)
			if s, ok := c.(*Submit); ok {
				ids = append(ids, s.ID)
			}
		}
		log = append(log, withCustomer(c, i, n).Append(nil))
		at = append(at, shard.At{Index: uint64(i/commandsPerEntry + 1), Term: newer.term(), TimeMillis: now})
	}
	return log, at
}

// pickTask usually returns a recent task, and sometimes an old or unknown one.
func pickTask(r *rand.Rand, ids []shard.TaskID, now int64) shard.TaskID {
	if len(ids) == 0 || r.IntN(50) == 0 {
		return shard.NewTaskID(1, now, r.Uint64())
	}
	if r.IntN(4) > 0 {
		return ids[max(0, len(ids)-1-r.IntN(20))]
	}
	return ids[r.IntN(len(ids))]
}

// randomLogSpec returns a task for a log of n commands.
func randomLogSpec(r *rand.Rand, n int, now int64) Spec {
	s := testSpec()
	s.Fleet, s.Action, s.Priority = fmt.Sprintf("f%d", r.IntN(2)), []string{"vet", "lint"}[r.IntN(2)], Priority(r.IntN(5))
	s.Guarantee = []shard.Guarantee{shard.AtLeastOnce, shard.AtLeastOnce, shard.BestEffort, shard.ExactlyOnce}[r.IntN(4)]
	s.Session = []string{"", "s1"}[r.IntN(2)]
	s.Retry.MaxRetries, s.Retry.InitialDelayMillis = uint32(r.IntN(3)), r.Int64N(3)*200
	if r.IntN(2) == 0 {
		s.Key = fmt.Sprintf("k%d", r.IntN(n/8+1))
	}
	if r.IntN(3) == 0 {
		s.DeadlineMillis = now + r.Int64N(3000) - 100
	}
	if r.IntN(3) == 0 {
		s.NotBeforeMillis = now + r.Int64N(1000)
	}
	return s
}

// withCustomer gives most commands that create or find a task one of two customers. c is at position i of n.
func withCustomer(c shard.Command, i, n int) shard.Command {
	if i < n*3/4 && i%50 != 0 { // an earlier format rejects a customer
		return c
	}
	customer := []string{"", "c1", "c2"}[i%3]
	switch c := c.(type) {
	case *Submit:
		if i%7 == 0 {
			return &RecallForCustomer{Recall{Fleet: c.Spec.Fleet, Key: c.Spec.Key, RequestHash: c.RequestHash}, customer}
		}
		c.Spec.Provenance = provenanceOfCustomer(customer)
	case *Declare:
		c.Spec.Provenance = provenanceOfCustomer(customer)
	case *Saga:
		return &SagaForCustomer{*c, customer}
	}
	return c
}

// replica is a state machine and the storage state for one run of a log.
type replica struct {
	s       *Tasks
	cold    *ledgertest.MemCold
	journal *ledgertest.MemJournal
	// The last durable checkpoint.
	meta    []byte
	applied int
	records int
	pending func() // makes the last Freeze durable; nil if none is in progress
	take    func(n int)
	more    bool // the last Freeze has parts left to take
	thawing bool
	read    *ReadAhead
	reader  *Tasks  // planned read
	lent    []*Room // hold the rows of the last Freeze
	free    []*Room // reusable, their rows are written
}

func newReplica(t *testing.T) *replica {
	p := &replica{cold: ledgertest.NewMemCold()}
	p.s, p.journal = newTestTasks(t, 1, p.cold)
	return p
}

// disturb simulates random store activity between two commands. It returns the log position to
// continue from; a crash rewinds to the last checkpoint.
func (p *replica) disturb(t *testing.T, r *rand.Rand, applied int) int {
	switch r.IntN(12) {
	case 0:
		if p.pending != nil || p.thawing {
			break
		}
		meta, records := p.s.BeginFreeze(), len(p.journal.Records)
		p.more = true
		p.lent = nil
		var puts []shard.KV
		var deletes [][]byte
		p.pending = func() {
			if err := ledgertest.UniqueKeys(puts, deletes); err != nil {
				t.Fatal(err)
			}
			p.cold.Write(puts, deletes)
			p.meta, p.applied, p.records = meta, applied, records
		}
		p.take = func(n int) {
			room := new(Room)
			if last := len(p.free) - 1; last >= 0 {
				room, p.free = p.free[last], p.free[:last]
			}
			p.lent = append(p.lent, room)
			some, gone, more := p.s.FreezeInto(room, n)
			puts, deletes, p.more = append(puts, some...), append(deletes, gone...), more
		}
	case 1, 2:
		switch {
		case p.more: // commands may run between parts, and before the write
			p.take(1 + r.IntN(20))
		case p.thawing:
			p.thawing = p.s.ThawSome(1 + r.IntN(20))
			checkInvariants(t, p.s)
		case p.pending != nil: // durable and visible before Thaw is called
			p.pending()
			p.free, p.lent = p.lent, nil
			checkEras(t, p)
			if r.IntN(3) == 0 {
				checkList(t, p.s, Query{})
			}
			p.pending, p.thawing = nil, p.s.ThawSome(1+r.IntN(20))
		}
	case 3:
		if r.IntN(8) > 0 {
			break
		}
		if p.pending != nil && !p.more && r.IntN(2) == 0 { // the crash may come after the write
			p.pending()
		}
		p.pending, p.more, p.thawing = nil, false, false
		s := NewTasks(1, p.cold, p.journal.Append)
		if r.IntN(2) == 0 { // or the same process installs a snapshot
			s = p.s
		}
		p.s, p.journal.Records = s, p.journal.Records[:p.records]
		p.s.SetCacheBytes([]int64{0, 1, 16 << 10}[r.IntN(3)])
		if err := p.s.Restore(p.meta); err != nil {
			t.Fatal(err)
		}
		return p.applied
	case 4:
		p.readAhead(r)
	}
	return applied
}

// checkEras verifies the counts of key rows.
func checkEras(t *testing.T, p *replica) {
	t.Helper()
	var have eras
	for key := range p.cold.Rows {
		if key[0] == prefixKey {
			have.add(binary.BigEndian.Uint32([]byte(key[1:])), 1)
		}
	}
	if !slices.Equal(have, p.s.eras) {
		t.Fatalf("key rows by era: the ledger counts %v, the checkpoint has %v", p.s.eras, have)
	}
}

// checkList verifies that List, Task, and forward and reverse Scan agree.
func checkList(t *testing.T, s *Tasks, q Query) []Task {
	t.Helper()
	all, err := s.List(q)
	if err != nil {
		t.Fatal(err)
	}
	for i := range all {
		if i > 0 && all[i-1].ID.Compare(all[i].ID) >= 0 {
			t.Fatalf("%s is listed after %s", all[i].ID, all[i-1].ID)
		}
		one, ok, err := s.Task(all[i].ID)
		if !ok || err != nil || !reflect.DeepEqual(one, all[i]) {
			t.Fatalf("listed  %+v\nread as %+v, %v, %v", all[i], one, ok, err)
		}
	}
	var back []Task
	for step := q; q.Limit == 0; {
		p, err := s.ScanBack(step)
		if err != nil {
			t.Fatal(err)
		}
		back = append(back, p.Tasks...)
		if step.Before = p.Next; !p.More {
			break
		}
		step.Limit = 1 + len(back)%7
	}
	if slices.Reverse(back); q.Limit == 0 && !reflect.DeepEqual(back, all) {
		t.Fatalf("the reverse scan returned %d tasks, the forward scan %d", len(back), len(all))
	}
	return all
}

// TestReplay applies one log twice: uninterrupted, and with checkpoints, crashes and replays at
// random points. Outcomes, events, journal bytes, digests and tasks must match. After changing Apply or
// the checkpoint code, run it with -seeds 50.
func TestReplay(t *testing.T) {
	var seeds []uint64
	for i := range *seedsFlag {
		seeds = append(seeds, uint64(i+1))
	}
	if *seedFlag != 0 {
		seeds = []uint64{*seedFlag}
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			defer func() {
				if t.Failed() {
					t.Logf("replay: go test ./ledger/task -run TestReplay -seed %d -ops %d", seed, *opsFlag)
				}
			}()
			testReplay(t, testseed.Rand(seed, 0), *opsFlag)
		})
	}
}

func testReplay(t *testing.T, r *rand.Rand, ops int) {
	log, at := randomLog(r, ops)
	replayLog(t, r, log, at)
}

// replayLog compares the two runs of a log, and returns the replica of the uninterrupted one.
func replayLog(t *testing.T, r *rand.Rand, log [][]byte, at []shard.At) *replica {
	ops := len(log)
	uninterrupted, disturbed := newReplica(t), newReplica(t)
	outcomes, wantEvents, digests, changed := make([]shard.Outcome, ops), make([][]Event, ops), make([]uint64, ops), make([]uint64, ops)
	disturbed.s.SetCacheBytes(1)
	lives := map[shard.TaskID]*life{}
	for i := range log {
		outcomes[i], wantEvents[i] = uninterrupted.s.Apply(at[i], log[i], nil)
		if i < ops*4/5 && uninterrupted.cold.Gets.Load() != 0 { // the newer commands add steps, whose index is on disk
			t.Fatal("a shard without a checkpoint read from storage")
		}
		changed[i] = uninterrupted.s.Changed()
		for _, e := range wantEvents[i] {
			follow(t, lives, e, uninterrupted.s.losses.Last().EpochFloor)
		}
		if i%16 == 0 {
			digests[i] = uninterrupted.s.Digest()
		}
	}
	checkInvariants(t, uninterrupted.s)
	checkEndedSum(t, uninterrupted.s)
	for i := 0; i < ops; i++ {
		o, events := disturbed.s.Apply(at[i], log[i], nil)
		if o != outcomes[i] || !reflect.DeepEqual(events, wantEvents[i]) {
			t.Fatalf("command %d: %+v %+v, want %+v %+v", i, o, events, outcomes[i], wantEvents[i])
		}
		if disturbed.s.Changed() != changed[i] {
			t.Fatalf("command %d: the Changed digests differ", i)
		}
		if i%16 == 0 && disturbed.s.Digest() != digests[i] {
			t.Fatalf("command %d: the digests differ", i)
		}
		i = disturbed.disturb(t, r, i+1) - 1
	}
	checkInvariants(t, disturbed.s)
	checkEndedSum(t, disturbed.s)
	same(t, uninterrupted, disturbed)
	ledgertest.CheckChain(t, 1, disturbed.journal.Records, disturbed.s.Head())
	return uninterrupted
}

// checkEndedSum recomputes the sum of the finished tasks' digests.
func checkEndedSum(t *testing.T, s *Tasks) {
	t.Helper()
	var sum uint64
	for _, x := range checkList(t, s, Query{}) {
		if x.State.Terminal() {
			e := entry{id: x.ID, state: x.State, epoch: x.Epoch, completed: x.CompletedMillis}
			sum += e.sum()
		}
	}
	if sum != s.endedSum {
		t.Fatalf("the checksum of finished tasks is %x, but the ledger has %x", sum, s.endedSum)
	}
}

// TestChanged corrupts a task in a way that no record shows. The digest of the next command that
// changes the task must reveal it.
func TestChanged(t *testing.T) {
	for what, plant := range map[string]func(*entry){
		"none":     func(*entry) {},
		"ready":    func(e *entry) { e.ready++ },
		"deadline": func(e *entry) { e.deadline++ },
		"priority": func(e *entry) { e.priority = PriorityCritical },
		"terms":    func(e *entry) { e.x.Terms.OnUnknown = true },
	} {
		t.Run(what, func(t *testing.T) {
			right, wrong := newReplica(t), newReplica(t)
			id := shard.NewTaskID(1, 5, 7)
			apply := func(index uint64, cmd shard.Command) {
				for _, p := range []*replica{right, wrong} {
					if o, _ := p.s.Apply(shard.At{Index: index, TimeMillis: 5}, cmd.Append(nil), nil); o.Code != shard.OK {
						t.Fatalf("%T: %+v", cmd, o)
					}
				}
			}
			apply(1, submitOf(id, Spec{Fleet: "f", Action: "lint", Target: "code", Guarantee: shard.AtLeastOnce, LeaseMillis: 1000, SubmittedBy: "me"}))
			apply(2, &Watch{ID: id, Dependent: shard.NewTaskID(2, 5, 9)})
			if a, b := right.s.Changed(), wrong.s.Changed(); a != b || a == 0 {
				t.Fatalf("equal states: %x and %x", a, b)
			}
			_, e := wrong.s.find(id)
			plant(e)
			apply(3, &Cancel{ID: id, By: "me"})
			if right.s.Summary() != wrong.s.Summary() {
				t.Fatal("the summaries differ, so this test does not exercise Changed")
			}
			if a, b := right.s.Changed(), wrong.s.Changed(); (a == b) != (what == "none") {
				t.Fatalf("changed: %x and %x", a, b)
			}
		})
	}
}

// same asserts that two replicas have the same visible state.
func same(t *testing.T, a, b *replica) {
	t.Helper()
	if a.s.Digest() != b.s.Digest() || a.s.Head() != b.s.Head() || a.s.Counts() != b.s.Counts() || a.s.NowMillis() != b.s.NowMillis() {
		t.Fatalf("digest, head, counts or time differ:\n%+v\n%+v", a.s.Counts(), b.s.Counts())
	}
	if !bytes.Equal(bytes.Join(a.journal.Records, nil), bytes.Join(b.journal.Records, nil)) {
		t.Fatal("the journals differ")
	}
	for _, q := range []Query{{}, {Fleet: "f1", States: []shard.State{shard.StateCompleted, shard.StateReady}}, {Action: "lint", Agent: "w1"},
		{Customer: "c1", NoParent: true}} {
		if x, y := checkList(t, a.s, q), checkList(t, b.s, q); !reflect.DeepEqual(x, y) {
			t.Fatalf("lists of %+v differ: %d and %d tasks", q, len(x), len(y))
		}
	}
	var x, y []Brief
	a.s.Live(func(v Brief) bool { x = append(x, v); return true })
	b.s.Live(func(v Brief) bool { y = append(y, v); return true })
	if !reflect.DeepEqual(x, y) {
		t.Fatalf("%d and %d live tasks differ", len(x), len(y))
	}
}

// life is one task's history, as derived from events.
type life struct {
	state shard.State
	epoch uint64

	expiredHolder string // the agent of the last attempt, if its lease has expired
}

// follow checks a task's lifecycle invariants using only its events. floor is the epoch floor of the shard's latest restore, or 0.
func follow(t *testing.T, lives map[shard.TaskID]*life, e Event, floor uint64) {
	t.Helper()
	l := lives[e.ID]
	if l == nil {
		l = &life{}
		lives[e.ID] = l
	}
	if e.From == 0 && l.state.Terminal() { // the ID was reused after eviction
		*l = life{}
	}
	isLateResult := e.State == shard.StateCompleted && e.Agent == l.expiredHolder
	waited := l.state == shard.StateReady || l.state == shard.StateSubmitted
	reusesEpoch := e.Agent != "" && e.Epoch == l.epoch && !e.Logged && waited
	switch {
	case e.From != l.state:
		t.Fatalf("%s: leaves %s, was in %s", e.ID, e.From, l.state)
	case l.state.Terminal() && !follows(l.state, &e, floor):
		t.Fatalf("%s: from %s to %s", e.ID, l.state, e.State)
	case reusesEpoch && !isLateResult || e.Epoch < l.epoch:
		t.Fatalf("%s: epoch %d after %d", e.ID, e.Epoch, l.epoch)
	}
	if e.Agent != "" || e.Epoch != l.epoch {
		l.expiredHolder = ""
	}
	if e.Agent != "" && !e.Settled {
		l.expiredHolder = e.Agent
	}
	l.state, l.epoch = e.State, e.Epoch
}

// follows reports whether e is a valid exit from a terminal state: a retry, a rollback, or the
// resolution of a failed rollback.
func follows(from shard.State, e *Event, floor uint64) bool {
	if e.State == shard.StateSubmitted { // it waits for its dependencies again, unless a lease has raised its epoch
		return e.Epoch <= floor && from != shard.StateCompleted
	}
	if e.State == shard.StateUnknown { // the lost history may have retried the effect too
		return floor > 0 && (from == shard.StateFailed || from == shard.StateCancelled || from == shard.StateTimedOut)
	}
	switch from {
	case shard.StateCompleted:
		return e.State == shard.StateRollingBack
	case shard.StateFailed:
		return e.State == shard.StateReady || e.State == shard.StateAwaitingApproval || e.State == shard.StateRollingBack || e.State == shard.StateRolledBack || e.State == shard.StateCompleted
	case shard.StateCancelled, shard.StateTimedOut:
		return e.State == shard.StateReady || e.State == shard.StateAwaitingApproval || e.State == shard.StateRollingBack && e.Epoch > 0
	}
	return false
}

// randomTxn returns a random transaction command.
func randomTxn(r *rand.Rand, pick func() shard.TaskID, agent string, now int64) shard.Command {
	by := fmt.Sprintf("p%d", r.IntN(4))
	epoch := uint64(1<<EpochTermShift + 1 + r.IntN(4))
	switch r.IntN(16) {
	case 0, 1, 2, 3:
		s := testSpec()
		s.Guarantee, s.Key, s.Session = []shard.Guarantee{shard.AtLeastOnce, shard.ExactlyOnce, shard.ExactlyOnce}[r.IntN(3)], fmt.Sprintf("x%d", r.Uint64()%100_000), fmt.Sprintf("s%d", r.IntN(5))
		s.Retry = RetryPolicy{MaxRetries: uint32(r.IntN(2))}
		m := Terms{Self: r.IntN(2) == 0, Approvers: uint32(max(r.IntN(4)-2, 0)), Verify: Hook{Action: "check", Target: "x"}, SkipDependents: r.IntN(2) == 0}
		if r.IntN(2) == 0 {
			m.Rollback = Hook{Action: "undo", Target: "x", MaxRetries: 1}
			m.OnUnknown, m.OnFailure, m.OnFailureAll = r.IntN(2) == 0, r.IntN(3) == 0, r.IntN(3) == 0
		}
		if r.IntN(3) == 0 {
			s.After = []shard.TaskID{pick(), shard.NewTaskID(2, now, r.Uint64())}[r.IntN(2):]
		}
		if r.IntN(4) == 0 {
			s.DeadlineMillis = now + r.Int64N(3000)
		}
		d := &Declare{ID: shard.NewTaskID(1, now-r.Int64N(2000), r.Uint64()), RequestHash: DeclareHash(&s, &m), Spec: s, Terms: m, Agent: agent, Instance: fmt.Sprint(r.IntN(2))}
		return d
	case 4:
		return &Lease{ID: pick(), Agent: agent, Node: "n1"}
	case 5:
		return &Complete{ID: pick(), Agent: agent, Epoch: epoch, Result: []byte([]string{`true`, `false`, `null`}[r.IntN(3)])}
	case 6:
		return &Expire{ID: pick(), Agent: agent, Epoch: epoch}
	case 7:
		return &Decide{ID: pick(), By: by, Reject: r.IntN(6) == 0, Reason: "r"}
	case 8:
		return &Resolve{ID: pick(), By: by, As: Resolution(1 + r.IntN(3)), Evidence: "e"}
	case 9:
		return &Attach{ID: pick(), Agent: agent, Epoch: epoch, State: []byte(`{}`), Snapshot: r.IntN(2) == 0}
	case 10:
		return &Rollback{ID: pick(), By: by}
	case 11:
		return &Saga{ID: shard.NewTaskID(1, now, r.Uint64()), Fleet: "default", Session: "s1", Steps: []shard.TaskID{pick(), pick(), shard.NewTaskID(2, now, 1), pick()}[r.IntN(3):], By: by}
	case 12:
		return []shard.Command{&Ack{Seqs: []uint64{uint64(r.IntN(50))}}, &Doubt{ID: pick(), Agent: agent, Epoch: epoch}, &Watch{ID: pick(), Dependent: shard.NewTaskID(2, now, 5)},
			&Release{ID: pick(), Agent: agent, Epoch: epoch}, &Hold{ID: pick(), Approvers: 1},
			&Steal{ID: pick(), From: agent, FromEpoch: epoch, Agent: fmt.Sprintf("w%d", r.IntN(3)), Node: "n1", Epoch: uint64(r.IntN(7)), FromLoad: 950},
			&Interrupt{ID: pick(), TimedOut: r.IntN(2) == 0, By: by, Agent: agent, Epoch: epoch, AssignedMillis: now - 500}}[r.IntN(7)]
	case 13:
		to := fmt.Sprintf("w%d", r.IntN(3))
		return []shard.Command{&HandoffOffer{ID: pick(), Agent: agent, Epoch: epoch, Key: fmt.Sprint(r.IntN(99)), To: to, Capability: []string{"", "a:b"}[r.IntN(2)], Pack: []byte(`{}`)},
			&HandoffAccept{ID: pick(), Number: uint32(1 + r.IntN(2)), Agent: to, HeldMillis: r.Int64N(2)},
			&HandoffAnswer{ID: pick(), Number: 1, As: HandoffQueued + HandoffState(r.IntN(5)), By: to, Next: agent}}[r.IntN(3)]
	}
	return &Fail{ID: pick(), Agent: agent, Epoch: epoch, Retryable: r.IntN(2) == 0}
}

// readAhead finishes the previous read and starts another.
func (p *replica) readAhead(r *rand.Rand) {
	if p.read != nil && p.reader == p.s { // commands and checkpoints may have run since the read
		p.s.FinishReadAhead(p.read)
	}
	if w := p.s.stubs.from(shard.NewTaskID(1, p.s.now-r.Int64N(20_000), 0)); w.peek() != nil {
		p.read, p.reader = p.s.PlanReadAhead(w.peek().ID), p.s
		p.read.Read()
	}
}

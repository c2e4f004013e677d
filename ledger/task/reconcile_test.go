package task

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/internal/journal"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// lossRun runs workflows on three shards, and cuts each shard's history at a different moment. The effects in the outside
// world survive the cut.
type lossRun struct {
	*shardSet
	r         *rand.Rand
	floor     uint64
	ids       []shard.TaskID
	performed map[string]bool // by idempotency key
	sent      map[wire.Kind]bool
	calm      bool // nothing fails any more
}

func newLossRun(t *testing.T, seed uint64) *lossRun {
	return &lossRun{shardSet: newShardSet(t), r: testseed.Rand(seed, 7), performed: map[string]bool{}, sent: map[wire.Kind]bool{}}
}

func TestLostHistoryAtRandomCuts(t *testing.T) {
	sent := map[wire.Kind]bool{}
	seeds := uint64(60 * *seedsFlag)
	if testing.Short() {
		seeds /= 4
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := newLossRun(t, seed)
			c.sent = sent
			c.put(LimitRule{Running: 2})
			for range 2 {
				copies := map[uint32]shardCopy{}
				for _, k := range c.r.Perm(3) {
					for range c.r.IntN(150) {
						c.step()
					}
					switch shard := uint32(k + 1); c.r.IntN(8) {
					case 0: // it keeps its history
					case 1:
						copies[shard] = shardCopy{cold: ledgertest.NewMemCold()}
					default:
						copies[shard] = c.checkpoint(shard)
					}
				}
				for range c.r.IntN(100) {
					c.step()
				}
				c.lose(copies)
				c.put(LimitRule{Running: 2})
			}
			c.drain()
			for _, id := range c.ids {
				c.apply(id.Shard(), &Retry{ID: id})
			}
			c.drain()
			c.wantIdle()
		})
	}
	for k, listed := range reconciled {
		if listed && !sent[wire.Kind(k)] {
			t.Errorf("the workload never sends a %T, so its repair is untested", newCommand(wire.Kind(k)))
		}
	}
}

// lose returns the given shards to their copies.
func (c *lossRun) lose(copies map[uint32]shardCopy) {
	c.now++
	c.floor += 1 << 40
	for shardID := uint32(1); shardID < 4; shardID++ {
		if from, lost := copies[shardID]; lost {
			c.load(shardID, from)
			if from.meta == nil {
				c.must(shardID, &shard.Format{Version: shard.FormatNow})
			}
			c.must(shardID, &shard.ClusterRestored{ClusterID: [16]byte{1}, Name: "c", Shards: 4, Members: []shard.Node{{RaftID: 1, NodeID: "n"}}, EpochFloor: c.floor})
		}
	}
	c.now++
}

func (c *lossRun) copyAll() map[uint32]shardCopy {
	return map[uint32]shardCopy{1: c.checkpoint(1), 2: c.checkpoint(2), 3: c.checkpoint(3)}
}

// declaration returns a task whose key selects its shard. The action "pay" is an effect.
func (c *lossRun) declaration(action, key string, change func(*Declare)) *Declare {
	h := wire.KeyHash(nil, []byte(key))
	d := &Declare{ID: shard.NewTaskID(1+uint32(h[0])%3, c.now, c.r.Uint64()), Spec: testSpec()}
	d.Spec.Action, d.Spec.Key, d.Spec.LeaseMillis = action, key, 10
	if action == "pay" {
		d.Spec.Guarantee, d.Terms.Verify = shard.ExactlyOnce, Hook{Action: "verify", Target: "x"}
	}
	if change != nil {
		change(d)
	}
	c.ids = append(c.ids, d.ID)
	return d
}

func (c *lossRun) declare(action string, change func(*Declare)) shard.TaskID {
	d := c.declaration(action, fmt.Sprint(c.serial), change)
	c.apply(d.ID.Shard(), d)
	return d.ID
}

func (c *lossRun) anyTask() shard.TaskID { return c.ids[c.r.IntN(len(c.ids))] }

func (c *lossRun) step() {
	c.now += 1 + c.r.Int64N(20)
	shardID := 1 + c.r.Uint32N(3)
	switch n := c.r.IntN(100); {
	case n < 4 || len(c.ids) == 0:
		c.declare("root", nil)
	case n < 12:
		c.declare([]string{"pay", "leaf"}[c.r.IntN(2)], []func(*Declare){
			func(d *Declare) { d.Spec.After = []shard.TaskID{c.anyTask()} },
			func(d *Declare) { d.Spec.NotBeforeMillis = c.now + 20_000 },
			func(d *Declare) { d.Terms.Approvers = 1 },
			func(d *Declare) { d.Terms.Limit = &LimitRef{testLimit.Name, "", limitHome} },
			func(d *Declare) {
				d.Spec.Session, d.Terms.OnFailureAll, d.Terms.Rollback = "s", true, Hook{Action: "leaf", Target: "undo"}
			},
		}[c.r.IntN(5)])
	case n < 13:
		c.must(shardID, &Saga{ID: shard.NewTaskID(shardID, c.now, c.serial), Fleet: "default", By: "ann", Steps: slices.Compact([]shard.TaskID{c.anyTask(), c.anyTask()})})
	case n < 22:
		id := c.anyTask()
		c.apply(id.Shard(), []shard.Command{&Cancel{ID: id}, &Retry{ID: id}, &RetryFrom{Retry{ID: id}, "pay"},
			&EvictEffects{c.now, []EvictedEffect{{ID: id}}}}[c.r.IntN(4)])
	case n < 24:
		c.restart(shardID)
	case n < 55:
		c.deliver(shardID)
	default:
		if open := c.open(); len(open) > 0 {
			c.advance(open[c.r.IntN(len(open))])
		}
	}
}

// deliver delivers some messages in random order, and loses some acknowledgements.
func (c *lossRun) deliver(shard uint32) {
	letters := c.shards[shard].Outbox(8)
	var ack Ack
	for _, i := range c.r.Perm(len(letters)) {
		c.applyBytes(letters[i].Shard, letters[i].Command)
		c.sent[wire.Kind(letters[i].Command[1])] = true
		if c.r.IntN(5) > 0 {
			ack.Seqs = append(ack.Seqs, letters[i].Seq)
		}
	}
	c.apply(shard, &ack)
}

func (c *lossRun) open() (list []Brief) {
	for _, s := range c.shards[1:] {
		s.Live(func(b Brief) bool {
			list = append(list, b)
			return true
		})
	}
	return list
}

// advance acts as the timer, approver or worker that a task waits for.
func (c *lossRun) advance(b Brief) {
	task := c.task(b.ID)
	switch {
	case task.State == shard.StateSubmitted && task.NotBeforeMillis != 0:
		c.apply(b.ID.Shard(), &Due{ID: b.ID})
	case task.State == shard.StateAwaitingApproval:
		c.must(b.ID.Shard(), &Decide{ID: b.ID, By: "ann"})
	case task.State == shard.StateReady && b.Logged:
		c.lease(b.ID)
	case task.State == shard.StateReady:
		c.handle(task, Claim{ID: b.ID, Agent: "w", Epoch: task.Epoch + 1})
	case task.State == shard.StateRunning:
		c.handle(task, Claim{ID: b.ID, Agent: "w", Epoch: task.Epoch})
	}
}

func (c *lossRun) handle(task Task, claim Claim) {
	shard, result := task.ID.Shard(), "null"
	switch action := task.Spec.Action; {
	case action == "verify":
		result = fmt.Sprint(c.performed[c.task(task.Txn.Of).Spec.Key])
	case !c.calm && c.r.IntN(5) == 0 && action != "refund":
		c.must(shard, &EndAttempt{Fail: Fail{ID: task.ID, Agent: "w", Epoch: claim.Epoch}, Observed: ObservedFailure, NotDone: true})
		return
	case action == "pay":
		if c.performed[task.Spec.Key] {
			c.t.Fatalf("effect %s (%s) runs twice", task.Spec.Key, task.ID)
		}
		c.performed[task.Spec.Key] = true
	}
	if task.Spec.Action == "branch" && task.ID[15]%2 == 0 {
		spec := testSpec()
		spec.Action = "refund"
		refund := NewStep{Name: "pay" + undoSuffix, Kind: StepUndo, Value: submitOf(task.ID, spec).Append(nil)}
		c.must(shard, &SaveSteps{Claim: claim, Steps: []NewStep{refund}})
	}
	for _, name := range map[string][]string{"root": {"branch", "pay"}, "branch": {"pay", "leaf"}}[task.Spec.Action] {
		if c.child(claim, name, name == "leaf").State == StepOpen && name != "leaf" {
			c.must(shard, &Suspend{Claim: claim, Names: []string{name}, Need: 1})
			return
		}
	}
	c.must(shard, &Complete{ID: task.ID, Agent: "w", Epoch: claim.Epoch, Result: []byte(result)})
}

// child opens or replays the step that creates a child with the given action.
func (c *lossRun) child(claim Claim, action string, detached bool) Step {
	d := c.declaration(action, c.task(claim.ID).Spec.Key+"/"+action, func(d *Declare) { d.Spec.Parent = claim.ID })
	c.must(claim.ID.Shard(), &SaveSteps{Claim: claim, Steps: []NewStep{{Name: action, Kind: StepChild, Task: d.Append(nil), Effect: action == "pay", Detached: detached}}})
	return mustRead(c.shards[claim.ID.Shard()].Steps(StepQuery{ID: claim.ID, Names: []string{action}})).Steps[0]
}

// drain checks that every task and every step ends.
func (c *lossRun) drain() {
	c.t.Helper()
	c.calm = true
	c.settle()
	for round := 0; len(c.open()) > 0; round++ {
		if round == 100 {
			task := c.task(c.open()[0].ID)
			c.t.Fatalf("%d tasks never end, such as %+v with %+v", len(c.open()), task, task.Txn)
		}
		c.now += 5000
		for _, b := range c.open() {
			c.advance(b)
		}
		c.settle()
	}
	for _, id := range c.ids {
		for _, s := range mustRead(c.shards[id.Shard()].Steps(StepQuery{ID: id})).Steps {
			if s.State == StepOpen {
				c.t.Fatalf("step %s of %s never ends", s.Name, id)
			}
		}
	}
	for _, s := range c.shards[1:] {
		checkInvariants(c.t, s)
	}
}

func (c *lossRun) wantState(id shard.TaskID, want shard.State) {
	c.t.Helper()
	c.settle()
	if got := c.task(id).State; got != want {
		c.t.Fatalf("task %s is %q, want %q", id, got, want)
	}
}

func (c *lossRun) claim(id shard.TaskID) Claim {
	return Claim{ID: id, Agent: "w", Epoch: c.task(id).Epoch + 1}
}

// spawn returns the child that a step of parent creates.
func (c *lossRun) spawn(parent shard.TaskID, action string, detached bool) shard.TaskID {
	c.child(c.claim(parent), action, detached)
	c.settle()
	return c.child(c.claim(parent), action, detached).Child
}

// family returns a parent and its child in another shard, and a copy of that shard without the child.
func (c *lossRun) family(detached bool) (parent, child shard.TaskID, before map[uint32]shardCopy) {
	for parent.Shard() == child.Shard() {
		parent, before = c.declare("parent", nil), c.copyAll()
		child = c.spawn(parent, "leaf", detached)
	}
	delete(before, parent.Shard())
	return parent, child, before
}

func TestLostHistoryRepeatsACancellation(t *testing.T) {
	c := newLossRun(t, 1)
	parent, child, _ := c.family(false)
	copies := c.copyAll()
	c.must(parent.Shard(), &Cancel{ID: parent})
	c.settle()
	copies[parent.Shard()] = c.checkpoint(parent.Shard())
	c.lose(copies)
	c.wantState(child, shard.StateCancelled)
}

func TestLostHistoryReplaysTheParentOfALostChild(t *testing.T) {
	for _, when := range []string{"completed before", "completes after", "suspends after"} {
		t.Run(when, func(t *testing.T) {
			c := newLossRun(t, 1)
			parent, _, before := c.family(true)
			if when == "completed before" {
				c.must(parent.Shard(), &Complete{ID: parent, Agent: "w", Epoch: 1})
			}
			c.restart(parent.Shard())
			c.lose(before)
			c.settle()
			c.restart(parent.Shard())
			switch when {
			case "completes after":
				c.must(parent.Shard(), &Complete{ID: parent, Agent: "w", Epoch: 1})
			case "suspends after":
				c.must(parent.Shard(), &Suspend{c.claim(parent), []string{"leaf"}, 1})
			}
			c.wantState(parent, shard.StateReady)
			c.wantState(c.spawn(parent, "leaf", true), shard.StateReady)
			c.drain()
		})
	}
}

func TestLostHistoryRepeatsNoRollback(t *testing.T) {
	c := newLossRun(t, 1)
	step := c.declare("pay", func(d *Declare) { d.Terms.Rollback = Hook{Action: "leaf", Target: "undo"} })
	c.drain()
	copies, home := c.copyAll(), step.Shard()%3+1
	c.must(home, &Saga{ID: shard.NewTaskID(home, c.now, 1), Fleet: "default", By: "ann", Steps: []shard.TaskID{step}})
	c.drain()
	copies[home] = c.checkpoint(home)
	c.lose(copies)
	c.wantState(step, shard.StateRolledBack)
}

func TestLostHistoryRollsBackOnlyWhatHappened(t *testing.T) {
	c := newLossRun(t, 1)
	reversible := func(d *Declare) { d.Terms.Rollback = Hook{Action: "leaf", Target: "undo"} }
	retried, waiting := c.declare("pay", reversible), c.declare("pay", reversible)
	c.must(retried.Shard(), &Cancel{ID: retried})
	c.performed[c.task(retried).Spec.Key] = true
	c.lose(c.copyAll())
	c.must(1, &Saga{ID: shard.NewTaskID(1, c.now, 1), Fleet: "default", By: "ann", Steps: []shard.TaskID{waiting, retried}})
	c.drain()
	c.wantState(retried, shard.StateRolledBack)
	c.wantState(waiting, shard.StateCancelled)
}

func TestLostHistoryDoubtEndsInALoop(t *testing.T) {
	c := newLossRun(t, 1)
	generation := c.declare("loop", nil)
	copies := c.copyAll()
	c.now += 2500 // the lost history can have reached the third generation
	c.lose(copies)
	c.now += 60_000 // time without a worker proves nothing
	for _, want := range []shard.State{shard.StateUnknown, shard.StateUnknown, shard.StateUnknown, shard.StateReady, shard.StateReady} {
		effect := c.spawn(generation, "pay", false)
		c.wantState(effect, want)
		if want == shard.StateReady {
			c.run(effect)
		} else {
			c.must(effect.Shard(), &Resolve{ID: effect, By: "ann", As: ResolveCompleted, Evidence: "e"})
		}
		c.settle()
		c.must(generation.Shard(), &SaveSteps{Claim: c.claim(generation), Steps: []NewStep{{Name: "sleep", Kind: StepSleep, Millis: 1000, Relative: true}}})
		c.now += 1000
		c.must(generation.Shard(), &Due{ID: generation})
		c.restart(generation.Shard())
		generation = c.spawn(generation, "loop", true)
	}
	c.wantState(c.declare("pay", nil), shard.StateReady)
}

func TestLostHistoryOfFormat3IsDoubtedAfterTheUpgrade(t *testing.T) {
	c := newLossRun(t, 1)
	for shardID := uint32(1); shardID < 4; shardID++ {
		c.load(shardID, shardCopy{cold: ledgertest.NewMemCold()})
		c.must(shardID, &shard.Format{Version: shard.Format3})
	}
	id := c.declare("pay", nil)
	c.must(id.Shard(), &Cancel{ID: id})
	c.lose(c.copyAll())
	if s := c.shards[id.Shard()]; len(s.Outbox(1))+len(s.Losses()) > 0 {
		t.Fatal("a shard of format 3 stores state of format 4")
	}
	c.must(id.Shard(), &shard.Format{Version: shard.Format4})
	c.must(id.Shard(), &Retry{ID: id})
	c.wantState(id, shard.StateUnknown)
}

func TestLostHistoryKeepsItsLatestLossesAndMessageNumber(t *testing.T) {
	c := newLossRun(t, 1)
	for range journal.MaxLosses + 1 {
		c.lose(c.copyAll())
	}
	c.restart(1)
	if s := c.shards[1]; len(s.losses) != journal.MaxLosses || s.losses.Last().EpochFloor != c.floor || s.mail.last != c.floor {
		t.Errorf("message number %d, losses %+v", s.mail.last, s.losses)
	}
}

func TestLostHistoryCoversEveryMessage(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("a message without a repair was sent")
		}
	}()
	newShardSet(t).shards[1].sendToShard(2, &Cancel{})
}

func (c *lossRun) finish(id shard.TaskID) {
	c.t.Helper()
	c.now++
	c.must(id.Shard(), &Complete{ID: id, Agent: "w", Epoch: c.claim(id).Epoch})
	c.settle()
}

// Wherever each shard's history is cut, a loop of keyed, detached children reaches its last task.
func TestLostHistoryKeepsALoopRunning(t *testing.T) {
	if testing.Short() {
		t.Skip("applies a long history")
	}
	const generations = 30
	for seed := range uint64(40) {
		c := newLossRun(t, seed)
		c.declare("loop", nil)
		ends := 0
		next := func() {
			id := c.open()[0].ID
			if strings.Count(c.task(id).Spec.Key, "/") == generations {
				ends++
			} else {
				c.spawn(id, "loop", true)
			}
			c.finish(id)
		}
		copies := map[uint32]shardCopy{}
		for _, k := range c.r.Perm(3) {
			for range c.r.IntN(generations / 3) {
				next()
			}
			copies[uint32(k+1)] = c.checkpoint(uint32(k + 1))
		}
		c.lose(copies)
		c.settle()
		for len(c.open()) > 0 {
			next()
		}
		if ends != 1 {
			t.Fatalf("seed %d: the last task ran %d times", seed, ends)
		}
		c.drain()
	}
}

func TestLostHistoryDoubtsAChildCreatedBeforeASleepEnded(t *testing.T) {
	sleep := []NewStep{{Name: "sleep", Kind: StepSleep, Millis: 60_000, Relative: true}}
	for _, when := range []string{"before the sleep", "during the sleep"} {
		t.Run(when, func(t *testing.T) {
			c := newLossRun(t, 1)
			parent, _, copies := c.family(true)
			if when == "during the sleep" {
				parent = c.declare("parent", nil)
			}
			c.must(parent.Shard(), &SaveSteps{Claim: c.claim(parent), Steps: sleep})
			if when == "during the sleep" {
				copies = c.copyAll()
			} else {
				c.must(parent.Shard(), &Suspend{c.claim(parent), []string{"sleep"}, 1})
			}
			c.lose(copies)
			c.settle()
			c.now += 60_000
			c.must(parent.Shard(), &Due{ID: parent})
			c.wantState(c.spawn(c.spawn(parent, "leaf", true), "pay", false), shard.StateUnknown)
		})
	}
}

func TestLostHistoryRunsNoTrimmedTask(t *testing.T) {
	c := newLossRun(t, 1)
	parent, _, before := c.family(true)
	c.finish(parent)
	c.must(parent.Shard(), &Trim{c.now + 1, []EvictedEffect{{ID: parent}}})
	c.lose(before)
	c.wantState(parent, shard.StateCompleted)
}

func TestLostHistoryReplaysAParentThatCompletesLate(t *testing.T) {
	c := newLossRun(t, 1)
	parent, _, before := c.family(true)
	c.must(parent.Shard(), &Expire{ID: parent, Agent: "w", Epoch: 1})
	c.lose(before)
	c.wantState(parent, shard.StateSubmitted)
	c.must(parent.Shard(), &Complete{ID: parent, Agent: "w", Epoch: 1})
	c.wantState(parent, shard.StateReady)
}

func TestLostHistoryCancelsARollbackThatItsSagaSawFinish(t *testing.T) {
	c := newLossRun(t, 1)
	step := c.declare("pay", func(d *Declare) { d.Terms.Rollback = Hook{Action: "leaf", Target: "undo"} })
	c.drain()
	home := step.Shard()%3 + 1
	c.must(home, &Saga{ID: shard.NewTaskID(home, c.now, 1), Fleet: "default", By: "ann", Steps: []shard.TaskID{step}})
	c.wantState(step, shard.StateRollingBack)
	copies := c.copyAll()
	c.drain()
	copies[home] = c.checkpoint(home)
	c.lose(copies)
	c.wantState(step, shard.StateRolledBack)
	c.wantState(c.task(step).Txn.Rollback, shard.StateCancelled)
}

func TestLostResultOfAnEffectDoesNotFailItsStep(t *testing.T) {
	c := newLossRun(t, 1)
	parent := c.declare("parent", nil)
	d := c.declaration("pay", "rent", nil)
	shard := d.ID.Shard()
	c.must(shard, d)
	c.lease(d.ID)
	c.must(shard, &Complete{ID: d.ID, Agent: "w", Epoch: c.task(d.ID).Epoch, Result: []byte(strings.Repeat("1", 10_000))})
	c.restart(shard)
	_, e := c.shards[shard].find(d.ID)
	ref := e.stored.ref(slotResult)
	row := ref.key(d.ID, slotResult)
	c.colds[shard].Write(nil, [][]byte{row[:]})
	c.restart(shard)
	c.must(parent.Shard(), &SaveSteps{Claim: c.claim(parent), Steps: []NewStep{{Name: "pay", Kind: StepChild, Task: d.Append(nil), Effect: true}}})
	c.settle()
	if s := mustRead(c.shards[parent.Shard()].Steps(StepQuery{ID: parent})).Steps[0]; s.State != StepDone || string(s.Value) != "null" {
		t.Errorf("got %+v", s)
	}
}

// The parent's shard lost nothing, and repeats its Spawn before it hears of the loss.
func TestLostHistoryDoubtsARedeliveredChild(t *testing.T) {
	c := newLossRun(t, 1)
	var parent shard.TaskID
	var letters []Letter
	for len(letters) == 0 { // until the child belongs to another shard
		parent = c.declare("parent", nil)
		c.child(c.claim(parent), "branch", false)
		letters = c.shards[parent.Shard()].Outbox(1)
	}
	spawn := letters[0]
	c.lose(map[uint32]shardCopy{spawn.Shard: c.checkpoint(spawn.Shard)})
	child := c.applyBytes(spawn.Shard, spawn.Command).ID
	c.wantState(c.spawn(child, "pay", false), shard.StateUnknown)
}

package task

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

// sharingWorld runs workflows that share children, and counts their undo tasks.
type sharingWorld struct {
	outageWorld
	undone map[string]int // completed undo tasks by action
}

// eachSharingWorld runs a test with the messages in several orders, with repeats, and with tasks leaving memory.
func eachSharingWorld(t *testing.T, test func(w sharingWorld)) {
	for seed := range uint64(40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := sharingWorld{newOutageWorld(t, seed), map[string]int{}}
			test(w)
			w.replay()
		})
	}
}

func (w sharingWorld) anyTask(parent shard.TaskID) *Submit {
	c := w.newTask(1+w.r.Uint32N(2), DefaultRetryPolicy())
	c.Spec.Parent = parent
	return submitOf(c.ID, c.Spec)
}

func (w sharingWorld) workflow() shard.TaskID {
	c := w.anyTask(shard.TaskID{})
	w.do(c.ID, c)
	return c.ID
}

func (w sharingWorld) declareUndo(id shard.TaskID, name string) {
	c := w.anyTask(id)
	c.Spec.Action = "undo-" + name
	w.save(id, NewStep{Name: name + undoSuffix, Kind: StepUndo, Value: submitOf(id, c.Spec).Append(nil)})
}

func (w sharingWorld) start(parent shard.TaskID, name string) shard.TaskID {
	c := w.anyTask(parent)
	w.save(parent, NewStep{Name: name, Kind: StepChild, Task: c.Append(nil)})
	return c.ID
}

// perform calls a new effect, and completes it.
func (w sharingWorld) perform(parent shard.TaskID, name string) shard.TaskID {
	c := w.anyTask(parent)
	c.Spec.Guarantee, c.Spec.Key = shard.ExactlyOnce, c.ID.String()
	d := &Declare{ID: c.ID, Spec: c.Spec, Terms: Terms{Verifier: AnyVerifier}}
	w.save(parent, NewStep{Name: name, Kind: StepChild, Task: d.Append(nil), Effect: true})
	w.do(c.ID, &Lease{ID: c.ID, Agent: "w"})
	w.do(c.ID, &Complete{ID: c.ID, Agent: "w", Epoch: w.get(c.ID).Epoch})
	return c.ID
}

// join calls a child that a node has found by its key.
func (w sharingWorld) join(parent shard.TaskID, name string, child shard.TaskID) {
	x, exists := w.task(child)
	w.save(parent, NewStep{Name: name, Kind: StepChild, Child: child, Effect: !exists || x.Spec.Guarantee == shard.ExactlyOnce})
}

func (w sharingWorld) complete(id shard.TaskID) {
	w.do(id, &Complete{ID: id, Agent: "w", Epoch: w.claim(id).Epoch})
}

// duplicates returns two workflows with an undo for the same effect.
func (w sharingWorld) duplicates() (first, second, effect shard.TaskID) {
	first, second = w.workflow(), w.workflow()
	w.declareUndo(first, "pay")
	w.declareUndo(second, "pay")
	effect = w.perform(first, "pay")
	w.join(second, "pay", effect)
	if w.r.IntN(2) == 0 {
		return second, first, effect
	}
	return first, second, effect
}

// cancel cancels tasks at the same time, and runs their rollbacks.
func (w sharingWorld) cancel(ids ...shard.TaskID) {
	for _, id := range ids {
		w.apply(id.Shard(), &Cancel{ID: id})
		for n := w.r.IntN(3); n > 0 && len(w.mail) > 0; n-- {
			w.deliver(w.r.IntN(3) == 0)
		}
	}
	w.runUndos()
}

func (w sharingWorld) runUndos() {
	var late []Letter
	for busy := true; busy; {
		busy = len(w.mail) > 0
		for len(w.mail) > 0 {
			late = append(late, w.mail[0])
			w.deliver(w.r.IntN(3) == 0)
		}
		w.restart(1 + w.r.Uint32N(2))
		for _, x := range append(w.allTasks(1), w.allTasks(2)...) {
			if strings.HasPrefix(x.Spec.Action, "undo-") && !x.State.Terminal() {
				w.apply(x.ID.Shard(), &Complete{ID: x.ID, Agent: "w", Epoch: x.Epoch + 1})
				w.undone[x.Spec.Action[len("undo-"):]]++
				busy = true
			}
		}
	}
	w.mail = late // duplicates that arrive during the next action
}

// restart replaces a shard with the one in its checkpoint. The log of shard 1 is replayed later, so it only checkpoints.
func (w sharingWorld) restart(shard uint32) {
	if shard == 1 {
		w.checkpoint(shard)
		return
	}
	puts, deletes, meta := w.shards[shard].Freeze()
	w.colds[shard].Write(puts, deletes)
	w.shards[shard], _ = newTestTasks(w.t, shard, w.colds[shard])
	if err := w.shards[shard].Restore(meta); err != nil {
		w.t.Fatal(err)
	}
}

func (w sharingWorld) want(name string, undos int, states map[shard.TaskID]shard.State) {
	w.t.Helper()
	if w.undone[name] != undos {
		w.t.Fatalf("%s was undone %d times, want %d", name, w.undone[name], undos)
	}
	for id, state := range states {
		if x := w.get(id); x.State != state {
			w.t.Fatalf("task %s is %s (%s), want %s", id, x.State, x.Error, state)
		}
	}
}

func TestSharedEffectStaysForACompletedCaller(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		a, b, effect := w.duplicates()
		w.complete(a)
		if w.r.IntN(2) == 0 {
			w.do(a, &Evict{BeforeMillis: w.now + 1, IDs: []shard.TaskID{a}})
		}
		w.cancel(b)
		w.want("pay", 0, map[shard.TaskID]shard.State{b: shard.StateRolledBack, effect: shard.StateCompleted})
		if w.step(b, "pay").Undone {
			w.t.Error("the step is marked as undone")
		}
	})
}

func TestLastCallerUndoesASharedEffect(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		a, b, effect := w.duplicates()
		w.cancel(a)
		w.want("pay", 0, map[shard.TaskID]shard.State{a: shard.StateRolledBack, effect: shard.StateCompleted})
		w.do(a, &EvictSettled{BeforeMillis: w.now + 1, IDs: []shard.TaskID{a}})
		w.cancel(b)
		w.want("pay", 1, map[shard.TaskID]shard.State{b: shard.StateRolledBack, effect: shard.StateRolledBack})
	})
}

func TestSimultaneousRollbacksUndoOnce(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		all := []shard.TaskID{w.workflow(), w.workflow(), w.workflow()}
		for _, id := range all {
			w.declareUndo(id, "pay")
		}
		effects := []shard.TaskID{w.perform(all[0], "pay/0"), w.perform(all[0], "pay/1"), w.perform(all[0], "pay/2")}
		for _, id := range all[1:] {
			for item, k := range w.r.Perm(len(effects)) {
				w.join(id, fmt.Sprint("pay/", item), effects[k])
			}
		}
		w.cancel(all...)
		for k := range all {
			w.want("pay", 1, map[shard.TaskID]shard.State{all[k]: shard.StateRolledBack, effects[k]: shard.StateRolledBack})
		}
	})
}

func TestEffectBelowAChildIsUndoneOnce(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		a, b := w.workflow(), w.workflow()
		w.declareUndo(a, "checkout")
		w.declareUndo(b, "checkout")
		first, second := w.start(a, "checkout"), w.start(b, "checkout")
		effect := w.perform(first, "pay")
		w.join(second, "pay", effect)
		w.complete(first)
		w.complete(second)
		if w.r.IntN(2) == 0 {
			w.cancel(a)
			w.want("checkout", 0, map[shard.TaskID]shard.State{a: shard.StateRolledBack, effect: shard.StateCompleted})
		}
		w.cancel(a, b)
		w.want("checkout", 1, map[shard.TaskID]shard.State{a: shard.StateRolledBack, b: shard.StateRolledBack, effect: shard.StateRolledBack})
	})
}

// The rollback descends to a cancelled child before it has claimed the shared effect below it. If the effect stayed
// completed after its undo, every later call of its key would wait forever.
func TestSharedEffectBelowACancelledChildIsRolledBack(t *testing.T) {
	for _, depth := range []int{1, 3} {
		for _, kept := range []bool{false, true} {
			t.Run(fmt.Sprintf("depth %d, kept %t", depth, kept), func(t *testing.T) {
				eachSharingWorld(t, func(w sharingWorld) {
					w.adoptFormat9()
					other, order := w.workflow(), w.workflow()
					effect := w.perform(other, "charge")
					w.declareUndo(order, "pay")
					caller := order
					for range depth {
						caller = w.start(caller, "pay")
					}
					w.join(caller, "charge", effect)
					if kept {
						w.complete(other)
						w.cancel(order)
						w.runUndos()
						w.want("pay", 0, map[shard.TaskID]shard.State{order: shard.StateRolledBack, effect: shard.StateCompleted})
						return
					}
					w.cancel(other)
					w.cancel(order)
					w.want("pay", 1, map[shard.TaskID]shard.State{order: shard.StateRolledBack, effect: shard.StateRolledBack})
				})
			})
		}
	}
}

func TestSharedEffectAtTheDepthLimitIsRolledBack(t *testing.T) {
	w := sharingWorld{newOutageWorld(t, 1), map[string]int{}}
	w.adoptFormat9()
	other, order := w.workflow(), w.workflow()
	effect := w.perform(other, "charge")
	w.declareUndo(order, "pay")
	caller := order
	for range maxProbeHops {
		caller = w.start(caller, "pay")
	}
	w.join(caller, "charge", effect)
	w.cancel(other)
	w.cancel(order)
	w.want("pay", 1, map[shard.TaskID]shard.State{order: shard.StateRolledBack, effect: shard.StateRolledBack})
}

func TestSharedChildWorkflowIsUndoneByItsLastCaller(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		a, b := w.workflow(), w.workflow()
		child := w.start(a, "order")
		w.declareUndo(child, "pay")
		w.perform(child, "pay")
		w.join(b, "order", child)
		w.complete(child)
		if w.r.IntN(2) == 0 {
			a, b = b, a
		}
		if w.r.IntN(2) == 0 {
			w.cancel(a)
			w.want("pay", 0, map[shard.TaskID]shard.State{a: shard.StateRolledBack, child: shard.StateCompleted})
		}
		w.cancel(a, b)
		w.want("pay", 1, map[shard.TaskID]shard.State{a: shard.StateRolledBack, b: shard.StateRolledBack, child: shard.StateRolledBack})
	})
}

func TestEvictedEffectKeepsItsCallers(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		a, b, effect := w.duplicates()
		w.do(effect, &EvictEffects{BeforeMillis: w.now + 1, Effects: []EvictedEffect{{ID: effect}}})
		late := w.workflow()
		w.declareUndo(late, "pay")
		w.join(late, "pay", effect)
		w.cancel(a, b)
		w.want("pay", 0, nil)
		w.cancel(late)
		w.want("pay", 1, map[shard.TaskID]shard.State{late: shard.StateRolledBack})
	})
}

func TestCallerThatHasEndedCallsAgainAfterItsRetry(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		a, b := w.workflow(), w.workflow()
		w.declareUndo(a, "pay")
		w.join(b, "pay", w.perform(a, "pay"))
		w.cancel(b)
		w.cancel(a)
		w.want("pay", 1, map[shard.TaskID]shard.State{b: shard.StateCancelled})
		w.do(b, &Retry{ID: b})
		if s := w.step(b, "pay"); s.State == StepDone && !s.Unreached {
			w.t.Error("the retry keeps the result of an effect that was undone")
		}
	})
}

func TestRetriedCallerReliesOnTheEffectAgain(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		a, b, effect := w.duplicates()
		w.cancel(a)
		late := w.mail
		w.do(a, &Retry{ID: a})
		w.declareUndo(a, "pay")
		w.join(a, "pay", effect)
		w.mail = late
		w.cancel(b)
		w.want("pay", 0, map[shard.TaskID]shard.State{effect: shard.StateCompleted})
		w.cancel(a)
		w.want("pay", 1, map[shard.TaskID]shard.State{effect: shard.StateRolledBack})
	})
}

func TestCallDuringAnUndoIsRepeated(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		a, b := w.workflow(), w.workflow()
		w.declareUndo(a, "pay")
		effect := w.perform(a, "pay")
		w.do(a, &Cancel{ID: a})
		w.declareUndo(b, "pay")
		w.join(b, "pay", effect)
		if s := w.step(b, "pay"); s.State != StepOpen {
			w.t.Fatalf("the call is %s during the undo, want open", s.State)
		}
		if w.r.IntN(2) == 0 {
			w.runUndos()
			if s := w.step(b, "pay"); !s.Unreached {
				w.t.Fatalf("the step is %+v after the undo, want unreached", s)
			}
		}
		w.cancel(b)
		w.want("pay", 1, map[shard.TaskID]shard.State{a: shard.StateRolledBack, b: shard.StateRolledBack})
	})
}

// A node can propose a call twice, for example after a change of leader. The second copy may arrive after the undo.
func TestSecondCopyOfACallKeepsItRepeatable(t *testing.T) {
	for _, when := range []string{"under format 8", "while running", "after a suspension", "while suspended"} {
		t.Run(when, func(t *testing.T) {
			eachSharingWorld(t, func(w sharingWorld) {
				released := when == "under format 8"
				if released {
					w.apply(1, &shard.Format{Version: shard.Format8})
					w.apply(2, &shard.Format{Version: shard.Format8})
				} else {
					w.adoptFormat9()
				}
				a, b := w.workflow(), w.workflow()
				w.declareUndo(a, "pay")
				effect := w.perform(a, "pay")
				w.do(a, &Cancel{ID: a})
				call := &SaveSteps{Claim: w.claim(b), Steps: []NewStep{{Name: "pay", Kind: StepChild, Child: effect, Effect: true}}}
				suspend := &Suspend{Claim: call.Claim, Names: []string{"pay"}, Need: 1}
				w.do(b, call)
				if when == "while suspended" {
					w.do(b, suspend)
				}
				w.runUndos()
				if when == "after a suspension" {
					w.do(b, suspend)
				}

				w.apply(b.Shard(), call)
				if s := w.step(b, "pay"); s.Unreached == released || s.Rewound == released {
					w.t.Fatalf("the step is %+v, want Unreached and Rewound to be %t", s, !released)
				}
			})
		})
	}
}

func TestUndoOfPartlySharedWorkFailsTheRollback(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		a, b := w.workflow(), w.workflow()
		w.declareUndo(a, "pay")
		shared, own := w.perform(a, "pay/0"), w.perform(a, "pay/1")
		w.join(b, "pay", shared)
		w.cancel(a)
		w.want("pay", 0, map[shard.TaskID]shard.State{a: shard.StateFailed})
		if x := w.get(a); !x.Txn.Stuck || !strings.Contains(x.Error, b.String()) {
			w.t.Fatalf("the error is %q, want a failed rollback that names %s", x.Error, b)
		}
		w.do(a, &Resolve{ID: a, By: "ann", As: ResolveRolledBack, Evidence: "refunded one item"})
		w.want("pay", 0, map[shard.TaskID]shard.State{a: shard.StateRolledBack, shared: shard.StateCompleted, own: shard.StateRolledBack})
	})
}

func TestOwnChildDoesNotKeepAnEffect(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		a := w.workflow()
		child := w.start(a, "prepare")
		effect := w.perform(child, "pay")
		w.complete(child)
		w.declareUndo(a, "pay")
		w.join(a, "pay", effect)
		w.cancel(a)
		w.want("pay", 1, map[shard.TaskID]shard.State{a: shard.StateRolledBack})
	})
}

func TestLostUndoStepsFailTheRollback(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		a := w.workflow()
		child := w.start(a, "order")
		w.declareUndo(child, "pay")
		w.perform(child, "pay")
		w.complete(child)
		w.do(child, []shard.Command{&Erase{ID: child}, &Evict{BeforeMillis: w.now + 1, IDs: []shard.TaskID{child}}}[w.r.IntN(2)])
		w.cancel(a)
		w.want("pay", 0, map[shard.TaskID]shard.State{a: shard.StateFailed})
		if !w.get(a).Txn.Stuck || w.step(a, "order").Undone {
			w.t.Fatalf("the step is %+v, want a failed rollback that has not undone it", w.step(a, "order"))
		}
		w.do(a, &Resolve{ID: a, By: "ann", As: ResolveRolledBack, Evidence: "refunded"})
		w.want("pay", 0, map[shard.TaskID]shard.State{a: shard.StateRolledBack})
	})
}

func TestEffectWithTooManyCallersIsNotUndoneOnAGuess(t *testing.T) {
	w := sharingWorld{newOutageWorld(t, 1), map[string]int{}}
	a := w.workflow()
	w.declareUndo(a, "pay")
	effect := w.perform(a, "pay")
	for k := range 1024 {
		b := w.workflow()
		w.join(b, "pay", effect)
		if k < 1023 {
			w.do(b, &Cancel{ID: b})
		}
	}
	w.cancel(a)
	w.want("pay", 0, map[shard.TaskID]shard.State{a: shard.StateFailed})
}

// An operator's rollback of a shared child overrides its callers, whose undo steps must not undo it again.
func TestOwnRollbackOfASharedChildIsItsOnlyUndo(t *testing.T) {
	for name, c := range map[string]struct {
		guarantee shard.Guarantee
		fails     bool // the rollback task, until a person retries it
	}{
		"effect":          {shard.ExactlyOnce, false},
		"task":            {shard.AtLeastOnce, false},
		"failed rollback": {shard.ExactlyOnce, true},
	} {
		t.Run(name, func(t *testing.T) {
			eachSharingWorld(t, func(w sharingWorld) {
				first, second := w.workflow(), w.workflow()
				w.declareUndo(first, "pay")
				w.declareUndo(second, "pay")
				child := w.anyTask(first)
				child.Spec.Guarantee, child.Spec.Key = c.guarantee, "order"
				d := &Declare{ID: child.ID, Spec: child.Spec, Terms: Terms{Rollback: Hook{Action: "undo-pay", Target: "x"}}}
				w.save(first, NewStep{Name: "pay", Kind: StepChild, Task: d.Append(nil), Effect: c.guarantee == shard.ExactlyOnce})
				w.do(d.ID, &Lease{ID: d.ID, Agent: "w"})
				w.do(d.ID, &Complete{ID: d.ID, Agent: "w", Epoch: w.get(d.ID).Epoch})
				w.join(second, "pay", d.ID)

				w.do(d.ID, &Rollback{ID: d.ID, By: "ann"})
				undos, state := 1, shard.StateRolledBack
				if c.fails {
					hook := w.get(d.ID).Txn.Rollback
					w.do(hook, &Cancel{ID: hook})
					undos, state = 0, shard.StateFailed
				}
				w.runUndos()
				w.cancel(first, second)
				w.want("pay", undos, map[shard.TaskID]shard.State{d.ID: state, first: shard.StateRolledBack, second: shard.StateRolledBack})
			})
		})
	}
}

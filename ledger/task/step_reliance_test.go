package task

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// inSession creates a task of a session, as a child if parent is set. An effect declares a rollback, and completes.
func (w sharingWorld) inSession(session string, parent shard.TaskID, effect bool) shard.TaskID {
	submit := w.anyTask(parent)
	submit.Spec.Session = session
	id := submit.ID
	var c shard.Command = submitOf(id, submit.Spec)
	if effect {
		submit.Spec.Guarantee, submit.Spec.Key = shard.ExactlyOnce, id.String()
		c = &Declare{ID: id, Spec: submit.Spec, Terms: Terms{Rollback: Hook{Action: "undo-pay", Target: "x"}}}
	}
	if parent.IsZero() {
		w.do(id, c)
	} else {
		w.save(parent, NewStep{Name: "order", Kind: StepChild, Task: c.Append(nil), Effect: effect})
	}
	if effect {
		w.do(id, &Lease{ID: id, Agent: "w"})
		w.do(id, &Complete{ID: id, Agent: "w", Epoch: w.get(id).Epoch})
	}
	return id
}

func (w sharingWorld) startSaga(steps ...shard.TaskID) shard.TaskID {
	id := w.anyTask(shard.TaskID{}).ID
	w.apply(id.Shard(), &Saga{ID: id, Fleet: "default", Session: "a", By: "ann", Steps: steps})
	return id
}

func TestSessionRollbackSparesWhatOthersRelyOn(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many random histories")
	}
	// Each returns the shared child, and the session's tasks below its first caller.
	shapes := map[string]func(w sharingWorld, a shard.TaskID) (shard.TaskID, []shard.TaskID){
		"undo steps": func(w sharingWorld, a shard.TaskID) (shard.TaskID, []shard.TaskID) {
			child := w.inSession("a", a, false)
			w.declareUndo(child, "pay")
			w.perform(child, "pay")
			w.complete(child)
			return child, []shard.TaskID{child}
		},
		"declared rollback": func(w sharingWorld, a shard.TaskID) (shard.TaskID, []shard.TaskID) {
			effect := w.inSession("a", a, true)
			return effect, []shard.TaskID{effect}
		},
		"below a shared child": func(w sharingWorld, a shard.TaskID) (shard.TaskID, []shard.TaskID) {
			child := w.inSession("a", a, false)
			effect := w.inSession("a", child, true)
			w.complete(child)
			return child, []shard.TaskID{effect, child}
		},
		"submitted directly": func(w sharingWorld, _ shard.TaskID) (shard.TaskID, []shard.TaskID) {
			effect := w.inSession("a", shard.TaskID{}, true)
			return effect, []shard.TaskID{effect}
		},
	}
	for shape, build := range shapes {
		for other, undos := range map[string]int{"open": 0, "completed": 0, "cancelled": 1, "same session": 1} {
			t.Run(shape+"/"+other, func(t *testing.T) {
				eachSharingWorld(t, func(w sharingWorld) {
					a := w.inSession("a", shard.TaskID{}, false)
					shared, steps := build(w, a)
					session := "b"
					if other == "same session" {
						session = "a"
					}
					b := w.inSession(session, shard.TaskID{}, false)
					w.join(b, "order", shared)
					switch other {
					case "completed":
						w.complete(b)
					case "cancelled":
						w.do(b, &Cancel{ID: b})
						w.runUndos()
					case "same session":
						steps = append(steps, b)
					}
					saga := w.startSaga(append(steps, a)...)
					w.runUndos()
					w.want("pay", undos, map[shard.TaskID]shard.State{saga: shard.StateRolledBack})
				})
			})
		}
	}
}

func TestSessionRollbackAsksAgainAfterALoss(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		effect := w.inSession("a", w.inSession("a", shard.TaskID{}, false), true)
		saga := w.startSaga(effect)
		for !slices.ContainsFunc(w.mail, func(l Letter) bool { return wire.Kind(l.Command[1]) == kindUndoClaim }) && len(w.mail) > 0 {
			w.deliver(false)
		}
		w.mail = nil
		w.restart(effect.Shard())
		w.do(effect, &Reconcile{Shard: 3, ToMillis: w.now})
		w.runUndos()
		w.want("pay", 1, map[shard.TaskID]shard.State{saga: shard.StateRolledBack})
	})
}

func TestDirectSubmitterKeepsItsEffect(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		effect, a := w.inSession("a", shard.TaskID{}, true), w.workflow()
		w.declareUndo(a, "pay")
		if w.r.IntN(2) == 0 {
			w.join(a, "pay", effect)
		} else {
			child := w.start(a, "pay")
			w.join(child, "pay", effect)
			w.complete(child)
		}
		w.cancel(a)
		w.want("pay", 0, map[shard.TaskID]shard.State{a: shard.StateRolledBack, effect: shard.StateCompleted})
	})
}

func TestLastCallerUndoesAfterTheSubmittersSession(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		effect, b := w.inSession("a", shard.TaskID{}, true), w.workflow()
		w.declareUndo(b, "pay")
		w.join(b, "pay", effect)
		saga := w.startSaga(effect)
		w.runUndos()
		w.want("pay", 0, map[shard.TaskID]shard.State{saga: shard.StateRolledBack})
		w.cancel(b)
		w.want("pay", 1, map[shard.TaskID]shard.State{b: shard.StateRolledBack, effect: shard.StateRolledBack})
	})
}

func TestTombstoneKeepsItsCreator(t *testing.T) {
	for _, how := range []string{"trimmed", "pruned and erased"} {
		t.Run(how, func(t *testing.T) {
			eachSharingWorld(t, func(w sharingWorld) {
				a, b := w.workflow(), w.workflow()
				w.declareUndo(a, "pay")
				effect := w.perform(a, "pay")
				early := EvictEffects{BeforeMillis: w.now + 1, Effects: []EvictedEffect{{ID: effect}}}
				if how == "trimmed" {
					w.do(effect, (*Trim)(&early))
					w.do(effect, &early)
				} else {
					w.do(effect, (*Prune)(&early))
					w.do(effect, &Erase{ID: effect})
				}
				w.declareUndo(b, "pay")
				w.join(b, "pay", effect)
				if w.r.IntN(2) == 0 {
					a, b = b, a
				}
				w.cancel(b)
				w.want("pay", 0, map[shard.TaskID]shard.State{b: shard.StateRolledBack})
				w.cancel(a)
				w.want("pay", 1, map[shard.TaskID]shard.State{a: shard.StateRolledBack})
			})
		})
	}
}

func TestOnlyALossOnItsPathOrphansAClaim(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		a := w.workflow()
		w.declareUndo(a, "pay")
		path := []shard.TaskID{a}
		for range w.r.IntN(3) {
			path = append(path, w.start(path[len(path)-1], "pay"))
		}
		effect := w.perform(path[len(path)-1], "pay")
		for _, id := range slices.Backward(path[1:]) {
			w.complete(id)
		}
		w.do(a, &Cancel{ID: a})
		for _, lost := range []uint32{3, 3 - effect.Shard()} {
			w.do(effect, &Reconcile{Shard: lost, ToMillis: w.now})
			want := slices.ContainsFunc(path, func(id shard.TaskID) bool { return id.Shard() == lost })
			if got := w.get(effect).Steps.sharing.orphaned; got != want {
				w.t.Fatalf("after a loss in shard %d, orphaned is %v, want %v", lost, got, want)
			}
		}
	})
}

func TestCallerTooDeepToAskFailsTheRollback(t *testing.T) {
	for depth, want := range map[int]shard.State{maxProbeHops: shard.StateRolledBack, maxProbeHops + 1: shard.StateFailed} {
		t.Run(fmt.Sprint(depth), func(t *testing.T) {
			w := sharingWorld{newOutageWorld(t, 1), map[string]int{}}
			a := w.workflow()
			path := []shard.TaskID{a}
			for range depth {
				path = append(path, w.start(path[len(path)-1], "prepare"))
			}
			effect := w.perform(path[depth], "pay")
			for _, id := range slices.Backward(path[1:]) {
				w.complete(id)
			}
			w.declareUndo(a, "pay")
			w.join(a, "pay", effect)
			w.do(a, &Cancel{ID: a})
			w.runUndos()
			x := w.get(a)
			if x.State != want || want == shard.StateFailed && !strings.Contains(x.Error, "32 ancestors") {
				t.Fatalf("the workflow is %s (%s), want %s", x.State, x.Error, want)
			}
		})
	}
}

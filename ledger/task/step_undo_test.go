package task

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

// recover returns a random command of format 5.
func (w *stepWorld) recover(x Task, by Claim, some Step) shard.Command {
	if x.Txn != nil && !x.Txn.Rollback.IsZero() && !slices.Contains(w.ids, x.Txn.Rollback) {
		w.ids = append(w.ids, x.Txn.Rollback)
	}
	save := func(s NewStep) shard.Command { return &SaveSteps{Claim: by, Steps: []NewStep{s}} }
	switch w.r.IntN(10) {
	case 0:
		return save(NewStep{Name: "value#1", Kind: StepValue, Error: "down", Retryable: true})
	case 1:
		return save(NewStep{Name: "value#1/!try1", Kind: StepSleep, Error: "down", Retryable: true, Relative: true, Millis: 500})
	case 2:
		return &SaveSteps{Claim: by, Notes: StepNotes{Code: fmt.Sprint(w.r.IntN(2)), Uncaught: []string{"value#1"}}}
	case 3:
		return []shard.Command{&Dismiss{ID: x.ID}, &RetryForChild{Retry{ID: x.ID}}, &Rollback{ID: x.ID, By: "ann"}}[w.r.IntN(3)]
	case 4:
		return &Complete{ID: x.ID, Agent: "w", Epoch: by.Epoch}
	}
	spec := testSpec()
	spec.Input = w.value()
	name := []string{undoneName(some.Name), "child#1", "value#2/inner"}[w.r.IntN(3)]
	return save(NewStep{Name: name + undoSuffix, Kind: StepUndo, Value: submitOf(x.ID, spec).Append(nil), Fingerprint: fmt.Sprint(w.r.IntN(2))})
}

func (w *stepWorld) allTasks(shard int) (all []Task) {
	for page := (Page{More: true}); page.More; {
		page = must(w.shards[shard].Scan(Query{After: page.Next}))
		all = append(all, page.Tasks...)
	}
	return all
}

// finishAll cancels every task and performs every undo task, until nothing changes.
func (w *stepWorld) finishAll() {
	for changed := true; changed; {
		changed = false
		for _, x := range slices.Concat(w.allTasks(1), w.allTasks(2)) {
			var c shard.Command = &Cancel{ID: x.ID}
			switch {
			case x.State == shard.StateUnknown || x.Txn != nil && x.Txn.Stuck:
				c = &Resolve{ID: x.ID, By: "ann", As: ResolveRolledBack, Evidence: "e"}
			case x.State.Terminal():
				continue
			case x.Txn != nil && x.Txn.Role == RoleRollback && x.Steps.Need == 0:
				c = &Complete{ID: x.ID, Agent: "w", Epoch: x.Epoch + 1}
			}
			o := w.apply(x.ID.Shard(), c)
			changed = changed || o.Code == shard.OK && !o.Replayed
		}
		for len(w.mail) > 0 {
			w.deliver(w.r.IntN(3) == 0)
		}
	}
}

func TestEveryRollbackEnds(t *testing.T) {
	for seed := range uint64(*seedsFlag) {
		w := newStepWorld(t, seed)
		w.run(*opsFlag / 10)
		w.apply(1, &shard.Format{Version: shard.Format5})
		w.apply(2, &shard.Format{Version: shard.Format5})
		w.rewrites, w.undos = true, true
		w.run(*opsFlag)
		w.finishAll()
		w.replay()
		rolledBack := 0
		for shardID := 1; shardID <= 2; shardID++ {
			var dead uint64
			for _, x := range w.allTasks(shardID) {
				must(w.shards[shardID].RetryPlan(x.ID))
				if !x.State.Terminal() || x.State != shard.StateCompleted && x.Steps.Undos > 0 && !x.Erased {
					steps, _ := w.steps(x.ID)
					t.Fatalf("seed %d: task %s is %s with %+v and the steps %+v", seed, x.ID, x.State, x.Steps.Recovery, steps)
				}
				if x.DeadLetter() {
					dead++
				}
				if x.Steps.UndoCause != 0 {
					rolledBack++
				}
			}
			if got := must(w.shards[shardID].DeadLetters()); got != dead {
				t.Errorf("seed %d: shard %d counts %d dead letters, want %d", seed, shardID, got, dead)
			}
		}
		if rolledBack < 10 {
			t.Errorf("seed %d rolled back only %d tasks", seed, rolledBack)
		}
	}
}

func TestUndoBinding(t *testing.T) {
	for run, want := range map[string]string{ // a name with ! is an undo step, and one with - is an effect that failed
		"a! a b b!":         "a b",
		"a! a a! a~2-":      "a needless",
		"a! a- a~2":         "a~2",
		"a! a a~2":          "doubt",
		"a- a~2 a!":         "a~2",
		"a a! a! a~2-":      "a a~2",
		"m! m/0 m/1":        "m/0+m/1",
		"f! f/pay f":        "f/pay+f",
		"pay refund! ship-": "pay",
		"f/pay f/refund! f": "f/pay",
		"mail pay!":         "doubt",
		"a! a mail b!":      "a none",
		"refund! pay":       "doubt",
		"mail b! a! a-":     "doubt needless",
	} {
		var steps []*Step
		for word := range strings.FieldsSeq(run) {
			s := &Step{Name: strings.TrimRight(word, "!-"), Kind: StepChild, Effect: true, State: StepDone}
			if strings.HasSuffix(word, "!") {
				s.Name, s.Kind = s.Name+undoSuffix, StepUndo
			} else if strings.HasSuffix(word, "-") {
				s.State = StepFailed
			}
			steps = append(steps, s)
		}
		b := bindUndos(steps, false)
		var got []string
		for _, s := range steps {
			switch c := b.target[s]; {
			case s.Kind != StepUndo:
			case s.unbound:
				got = append(got, "doubt")
			case c == nil:
				got = append(got, "none")
			case b.needless(s):
				got = append(got, "needless")
			default:
				var names []string
				for _, covered := range c.steps {
					names = append(names, covered.Name)
				}
				got = append(got, strings.Join(names, "+"))
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q binds %q, want %q", run, got, want)
		}
	}
}

package scenarios

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
)

// children collects the outcomes of a fan-out, and then ends a parent with an attached and a detached child.
func (s *scenario) children() {
	s.serve(func(a *attempt) any {
		switch a.Target {
		case "main":
			var got []any
			for _, step := range a.waitFor(3, a.child("left"), a.child("broken"), a.child("right")) {
				got = append(got, outcomeOf(step))
			}
			detached := a.child("detached")
			detached.Detached = true
			a.save(a.child("attached"), detached)
			a.wait(signalStep("end#1"))
			return got
		case "broken":
			a.fail("broken")
		case "attached":
			a.wait(a.child("grandchild"))
		case "detached", "grandchild":
			a.wait(signalStep("end#1"))
		}
		return a.Target
	})
	id := s.submit("main", func(t *api.TaskSpec) { t.Priority = "high" })
	attached := s.awaitStep(id, "attached").TaskID
	detached := s.awaitStep(id, "detached").TaskID
	grandchild := s.awaitStep(attached, "grandchild").TaskID
	s.expect("the grandchild's priority", s.task(grandchild).Priority, "high")
	if s.rng.IntN(2) == 0 {
		s.cancel(id)
		s.await(id, "cancelled")
	} else {
		s.signal(id, "end", true)
		s.expect("the parent's result", s.await(id, "completed").Result, `["left","failed","right"]`)
	}
	s.await(attached, "cancelled")
	s.await(grandchild, "cancelled")
	s.signal(detached, "end", true)
	s.awaitResult(detached, "detached")
	s.expect("the children", s.targets(api.TaskFilter{ParentTaskID: id}), "[attached broken detached left right]")
	s.expect("dead letters", s.targets(api.TaskFilter{DeadLetters: true}), "[]")
}

// sharedChild cancels one of two parents that wait for the same key. A third parent comes after the child's end.
func (s *scenario) sharedChild() {
	s.serve(func(a *attempt) any {
		if a.Target == "shared" {
			return a.wait(signalStep("end#1")).Value
		}
		return outcomeOf(a.wait(api.StepRequest{Name: "shared", Task: new(s.spec("shared"))}))
	})
	first := s.submit("first")
	child := s.awaitStep(first, "shared").TaskID
	second := s.submit("second")
	s.expect("the second parent's child", s.awaitStep(second, "shared").TaskID, child)
	if s.rng.IntN(2) == 0 {
		first, second = second, first
	}
	s.cancel(first)
	s.await(first, "cancelled")
	s.sleep(quietPeriod)
	s.signal(child, "end", "result")
	s.awaitResult(second, "result")
	s.awaitResult(s.submit("third"), "result")
}

// abandonedChildren completes a parent without waiting for its requests for children. Each request has reached another
// stage of the exchange between the shards by then.
func (s *scenario) abandonedChildren() {
	const children, stagger = 8, 20 * time.Millisecond
	s.serve(func(a *attempt) any {
		for i := range children {
			child := a.child(fmt.Sprint("child-", i))
			child.Task.Action = "unserved"
			child.Task.IdempotencyKey = child.Name // the key selects the shard
			s.workers.Go(func() {
				defer s.recoverAbort(lostLease...)
				a.save(child)
			})
			s.sleep(stagger)
		}
		return true
	})
	id := s.submit("main")
	s.await(id, "completed")
	saved := len(must(s.admin.AllSteps(s.ctx, id)))
	cancelled := api.TaskFilter{Action: "unserved", States: []string{"cancelled"}}
	s.eventually("the cancelled children", func() any { return len(s.list(cancelled)) }, saved)
}

// rewind retries a failed workflow, from its failure and then from an earlier step, and then forks it.
func (s *scenario) rewind() {
	var repaired atomic.Bool
	s.serve(func(a *attempt) any {
		if a.Target == "fragile" && !repaired.Load() {
			a.fail("not repaired")
		}
		if a.Target != "main" {
			return a.value("work")
		}
		a.value("plan")
		a.wait(a.child("sound"))
		a.value("draft")
		signal := a.wait(signalStep("go#1"))
		if step := a.wait(a.child("fragile")); step.State != api.StepDone {
			a.fail(step.Error)
		}
		a.wait(signalStep("review#1"))
		return signal.Value
	})
	steps := []string{"main/plan", "sound/work", "main/draft", "fragile/work"}
	id := s.submit("main")
	s.signal(id, "go", "once")
	s.await(id, "failed")
	s.expect("dead letters", s.targets(api.TaskFilter{DeadLetters: true}), "[main]")
	repaired.Store(true)
	s.retry(id)
	s.awaitStep(id, "review#1")
	s.expect("runs of the steps after a retry", s.runsOf(steps...), []int{1, 1, 1, 1})
	s.cancel(id)
	s.await(id, "cancelled")
	must(s.admin.RetryFrom(s.ctx, id, "draft"))
	s.signal(id, "review", true)
	s.awaitResult(id, "once")
	s.expect("runs of the steps after a retry from the draft", s.runsOf(steps...), []int{1, 1, 2, 2})
	request := api.ForkRequest{FromStep: "draft", Key: "fork"}
	fork := must(s.admin.Fork(s.ctx, id, request)).TaskID
	s.expect("a repeated fork", must(s.admin.Fork(s.ctx, id, request)).TaskID, fork)
	s.awaitResult(fork, "once")
	s.expect("runs of the steps after a fork", s.runsOf(steps...), []int{1, 1, 3, 3})
}

// undo rolls back a workflow with three undo steps and a child's. One undo fails until the rollback is retried.
func (s *scenario) undo() {
	var repaired atomic.Bool
	ending := []string{"fail", "cancel", "rollback"}[s.rng.IntN(3)]
	undoable := func(a *attempt, name string) {
		a.saveUndo(name)
		a.value(name)
	}
	s.serve(func(a *attempt) any {
		switch {
		case a.Target == "main":
			undoable(a, "flight")
			undoable(a, "hotel")
			a.wait(a.child("inner"))
			undoable(a, "car")
			a.wait(signalStep("end#1"))
			if ending == "fail" {
				a.fail("no visa")
			}
		case a.Target == "inner":
			undoable(a, "table")
		case a.Target == "undo-hotel" && !repaired.Load():
			a.fail("not repaired")
		default:
			a.value("work")
			s.note(a.Target)
		}
		return true
	})
	id := s.submit("main")
	s.awaitStep(id, "end#1")
	if ending == "cancel" {
		s.cancel(id)
	} else {
		s.signal(id, "end", true)
	}
	if ending == "rollback" {
		s.await(id, "completed")
		s.expect("undos of a completed workflow", s.noted(), "[]")
		repeatable(errOf(s.admin.Rollback(s.ctx, id, "", "a mistake")), "bad_state")
	}
	s.expect("the rollback has failed", s.await(id, "failed").RollbackFailed, true)
	s.expect("undos before the failure", s.noted(), "[undo-car undo-table]")
	repaired.Store(true)
	s.retry(id)
	s.eventually("the end of the rollback", func() any { return s.hasNoted("undo-flight") }, true)
	s.expect("undos", s.noted(), "[undo-car undo-table undo-hotel undo-flight]")
	s.expect("runs of the undos", s.runsOf("undo-car/work", "undo-table/work", "undo-hotel/work", "undo-flight/work"), []int{1, 1, 1, 1})
	s.await(id, "rolled_back")
}

// session rolls back one session and cancels another. A task outside them stays as it is.
func (s *scenario) session() {
	s.serve(noteTarget)
	inSession := func(name string) func(*api.TaskSpec) {
		return func(t *api.TaskSpec) {
			t.SessionID = name
			t.Rollback = jsonOf(map[string]any{"action": action, "target": "undo-" + t.Target, "max_retries": 50, "lease_seconds": leaseDuration.Seconds()})
		}
	}
	var ids []string
	for _, task := range [][2]string{{"hotel", "trip"}, {"bystander", "other"}, {"car", "trip"}} {
		ids = append(ids, s.submit(task[0], inSession(task[1])))
		s.await(ids[len(ids)-1], "completed")
	}
	ids = append(ids, s.submit("waiting", inSession("trip"), unserved), s.submit("dropped", inSession("dropped"), unserved), s.submit("kept", inSession("other"), unserved))
	repeatable(errOf(s.admin.RollbackSession(s.ctx, "trip", api.SessionRollback{FleetID: s.fleet})), "nothing_to_roll_back", "in_progress")
	must(s.admin.CancelSession(s.ctx, "dropped", api.SessionCancel{FleetID: s.fleet}))
	s.eventually("the states", func() any { return s.states(ids...) }, "rolled_back completed rolled_back cancelled cancelled ready")
	s.expect("the handlers", s.noted(), "[hotel bystander car undo-car undo-hotel]")
	s.cancel(ids[5])
}

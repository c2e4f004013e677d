package scenarios

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
)

// retention deletes finished tasks, but not an effect's key, a dead letter, an open task or that task's finished child.
// Without an extension, an open session keeps no task.
func (s *scenario) retention() {
	must(s.admin.SetRetention(s.ctx, api.Retention{FleetID: s.fleet, TasksMillis: time.Minute.Milliseconds(), KeysMillis: time.Minute.Milliseconds(),
		DeadLettersMillis: new(day.Milliseconds()), ExtensionMillis: new(int64(0))}))
	s.allowEffects()
	s.serve(func(a *attempt) any {
		switch a.Target {
		case "failed":
			a.fail("broken")
		case "parent":
			return a.waitFor(2, a.child("child"), signalStep("end#1"))[0].Value
		}
		return a.Target
	})
	inSession := func(t *api.TaskSpec) { t.SessionID = "open" }
	parent := s.submit("parent", inSession)
	failed := s.submit("failed")
	child := s.awaitStep(parent, "child").TaskID
	s.await(child, "completed")
	s.await(failed, "failed")
	submitted := time.Now()
	finished := s.submit("finished", inSession)
	effect := s.submit("effect", asEffect, forCustomer("ann"))
	for _, id := range []string{finished, effect} {
		s.eventually("the finished task is deleted", func() any { return s.isDeleted(id) }, true)
		early := time.Since(submitted) < time.Minute && !s.load.clocksWrong.Load() // a clock that is ahead ends the period
		s.expect("the task was deleted early", early, false)
	}
	s.expect("the deleted effect's key", s.submit("effect", asEffect), effect)
	s.expectRefusal("the deleted effect's key for another customer", s.trySubmit("effect", asEffect, forCustomer("bob")), "customer_differs")
	s.keep("the deleted effect's key", func() any { return s.submit("effect", asEffect) })
	s.expect("the result of an open parent's child", s.task(child).Result, `"child"`)
	s.expect("dead letters", s.targets(api.TaskFilter{DeadLetters: true}), "[failed]")
	s.signal(parent, "end", true)
	s.expect("the parent's result", s.await(parent, "completed").Result, `"child"`)
}

func (s *scenario) isDeleted(id string) bool {
	t, err := s.admin.Task(s.ctx, id, 0)
	repeatable(err, "task_not_found")
	return err != nil || t.Evicted
}

// retentionRelatives lets an open session and an open dependent keep tasks, but not beyond a fleet's extension. A dead letter
// that outlives its session shows the gap.
func (s *scenario) retentionRelatives() {
	short := s.fleet + ".short"
	for fleet, extension := range map[string]*int64{s.fleet: nil, short: new(time.Second.Milliseconds())} {
		must(s.admin.SetRetention(s.ctx, api.Retention{FleetID: fleet, TasksMillis: time.Minute.Milliseconds(), KeysMillis: time.Minute.Milliseconds(),
			DeadLettersMillis: new(day.Milliseconds()), ExtensionMillis: extension}))
	}
	s.serve(func(a *attempt) any {
		if a.Target == "failed" {
			a.fail("broken")
		}
		return true
	})
	inSession := func(name string) func(*api.TaskSpec) { return func(t *api.TaskSpec) { t.SessionID = name } }
	inShort := func(t *api.TaskSpec) { t.FleetID = short }
	open := s.submit("open", unserved, inSession("open"))
	member := s.submit("member", inSession("open"))
	dependency := s.submit("dependency")
	dependent := s.submit("dependent", after(dependency, open))
	failed := s.submit("failed", inSession("partial"))
	openInShort := s.submit("open", unserved, inSession("open"), inShort)
	s.await(member, "completed")
	s.await(dependency, "completed")
	expired := []string{
		s.submit("partial", unserved, inSession("partial")),
		s.submit("member", unserved, inSession("open"), inShort),
		s.submit("alone", unserved),
	}
	for _, id := range expired {
		s.cancel(id)
	}
	for _, id := range expired {
		s.eventually("a task that nothing keeps is deleted", func() any { return s.isDeleted(id) }, true)
	}
	s.expect("the member of an open session, and the dependency of an open task, are deleted", []bool{s.isDeleted(member), s.isDeleted(dependency)}, "[false false]")
	s.expect("gaps in the partial and the open session", []bool{s.task(failed).SessionGap, s.task(open).SessionGap}, "[true false]")
	s.expect("the kept task's key", s.submit("member", inSession("open")), member)
	for _, id := range []string{dependent, open, openInShort} {
		s.cancel(id)
	}
}

// retentionQuota lets an open session keep a task only in a fleet that has used less than two thirds of its quota.
func (s *scenario) retentionQuota() {
	const inputBytes = 8000
	var open, members []string
	for _, quota := range []int64{2 * inputBytes, inputBytes * 7 / 5} {
		fleet := fmt.Sprint(s.fleet, ".", quota)
		inSession := func(t *api.TaskSpec) {
			t.FleetID = fleet
			t.SessionID = "open"
		}
		must(s.admin.SetRetention(s.ctx, api.Retention{FleetID: fleet, TasksMillis: time.Minute.Milliseconds(), KeysMillis: time.Minute.Milliseconds()}))
		open = append(open, s.submit("open", unserved, inSession, func(t *api.TaskSpec) { t.Input = jsonOf(s.randomText(inputBytes)) }))
		member := s.submit("member", unserved, inSession)
		members = append(members, member)
		s.cancel(member)
		must(s.admin.PutFleet(s.ctx, api.Fleet{FleetID: fleet, Quota: api.FleetQuota{MaxStoredBytes: quota}}))
	}
	s.eventually("the task is deleted where space is short", func() any { return s.isDeleted(members[1]) }, true)
	s.expect("the task is deleted where space is ample", s.isDeleted(members[0]), false)
	// The other session may lack its mark, because a deletion for space does not wait for a shard that cannot be read.
	s.expect("a gap where space is ample", s.task(open[0]).SessionGap, false)
	for _, id := range open {
		s.cancel(id)
	}
}

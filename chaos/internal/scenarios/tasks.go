package scenarios

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
)

func after(ids ...string) func(*api.TaskSpec) { return func(t *api.TaskSpec) { t.After = ids } }

func childOf(id string) func(*api.TaskSpec) { return func(t *api.TaskSpec) { t.ParentTaskID = id } }

// unserved gives a task an action that no agent has.
func unserved(t *api.TaskSpec) { t.Action = "unserved" }

// dependencies joins a quick and a slow task, and lets a failure pass down a chain that is then retried.
func (s *scenario) dependencies() {
	var repaired atomic.Bool
	quick := s.submit("quick")
	slow := s.submit("slow")
	join := s.submit("join", after(quick, slow))
	fragile := s.submit("fragile", after(join))
	next := s.submit("next", after(quick, fragile))
	last := s.submit("last", after(next))
	skipped := s.submit("skipped", after(fragile), func(t *api.TaskSpec) { t.OnDependencyFailure = "skip" })
	s.serve(func(a *attempt) any {
		if a.Target == "slow" || a.Target == "fragile" {
			a.wait(signalStep("end#1"))
		}
		if a.Target == "fragile" && !repaired.Load() {
			a.fail("not repaired")
		}
		return noteTarget(a)
	})
	s.await(quick, "completed")
	s.sleep(quietPeriod)
	s.expect("a task with an open dependency", s.states(join), "submitted")
	s.signal(slow, "end", true)
	s.signal(fragile, "end", true)
	s.eventually("the states", func() any { return s.states(join, fragile, next, last, skipped) }, "completed failed failed failed cancelled")
	repaired.Store(true)
	for _, id := range []string{fragile, next, last} {
		s.retry(id)
	}
	s.awaitResult(last, "last")
	s.awaitResult(s.submit("late", after(quick, last)), "late")
	s.expect("the order", s.noted(), "[quick slow join fragile next last late]")
	s.keepTask(skipped)
}

// deadLetters exhausts a task's retries, and applies each bulk operation to a part of the fleet.
func (s *scenario) deadLetters() {
	const retries = 2
	var repaired atomic.Bool
	s.serve(func(a *attempt) any {
		if a.Target == "exhausted" {
			a.settle(api.Settlement{Verdict: api.VerdictFail, Error: "again"})
		}
		if !repaired.Load() {
			a.fail("cause " + a.Target)
		}
		return noteTarget(a)
	})
	exhausted := s.submit("exhausted", func(t *api.TaskSpec) { t.RetryPolicy.MaxRetries = new(retries) })
	ids := map[string]string{}
	for _, target := range []string{"retried", "dismissed", "purged", "untouched"} {
		ids[target] = s.submit(target)
	}
	for _, target := range []string{"cancelled", "waiting"} {
		ids[target] = s.submit(target, func(t *api.TaskSpec) { t.Action = "unserved" })
	}
	letters := func() any { return s.targets(api.TaskFilter{DeadLetters: true}) }
	s.eventually("dead letters", letters, "[dismissed exhausted purged retried untouched]")
	s.expect("attempts", s.task(exhausted).Attempts, retries+1)
	repaired.Store(true)
	bulk := func(verb string, f api.TaskFilter) {
		f.FleetID = s.fleet
		must(s.admin.Bulk(s.ctx, f, api.BulkRequest{Verb: verb, Reason: "clean-up"}, nil))
	}
	bulk(api.BulkDismiss, api.TaskFilter{DeadLetters: true, Target: "dismissed"})
	bulk(api.BulkRetry, api.TaskFilter{DeadLetters: true, Error: "cause retried"})
	bulk(api.BulkPurge, api.TaskFilter{Target: "purged"})
	bulk(api.BulkCancel, api.TaskFilter{Target: "cancelled"})
	s.awaitResult(ids["retried"], "retried")
	s.expect("dead letters", letters(), "[exhausted untouched]")
	s.expect("the states", s.states(ids["dismissed"], ids["cancelled"], ids["waiting"]), "failed cancelled ready")
	s.expect("the tasks", s.targets(api.TaskFilter{}), "[cancelled dismissed exhausted retried untouched waiting]")
	s.expect("a purged task's key is still taken", s.submit("purged", func(t *api.TaskSpec) { t.Action = "unserved" }) == ids["purged"], false)
	s.keep("dead letters", letters)
	s.keepTask(ids["dismissed"])
}

// approval needs two people, neither of whom is the submitter.
func (s *scenario) approval() {
	s.serve(noteTarget)
	submitter := s.as("sam", api.RoleAdmin)
	ann := s.as("ann", api.RoleApprover)
	bob := s.as("bob", api.RoleApprover)
	submit := func(target string) string {
		spec := s.spec(target)
		spec.Approval = jsonOf(api.Approval{Approvers: 2})
		return must(submitter.Submit(s.ctx, spec)).TaskID
	}
	approved := submit("approved")
	rejected := submit("rejected")
	s.expectRefusal("the submitter's approval", errOf(submitter.Approve(s.ctx, approved, api.Judgement{})), "self_approval")
	for _, id := range []string{approved, approved, rejected} {
		repeatable(errOf(ann.Approve(s.ctx, id, api.Judgement{})), "already_approved")
	}
	s.expect("tasks with one approval", s.states(approved, rejected), "awaiting_approval awaiting_approval")
	repeatable(errOf(bob.Reject(s.ctx, rejected, api.Judgement{Reason: "too much"})), "bad_state")
	repeatable(errOf(bob.Approve(s.ctx, approved, api.Judgement{})), "already_approved", "bad_state")
	s.awaitResult(approved, "approved")
	s.await(rejected, "cancelled")
	s.expect("the handlers", s.noted(), "[approved]")
}

// erasure erases one of two workflows, each with a secret in its input, steps, signal, child and result.
func (s *scenario) erasure() {
	secret := "secret-" + s.randomText([]int{8, 9000}[s.rng.IntN(2)])
	s.serve(func(a *attempt) any {
		a.save(api.StepRequest{Name: "copy", Value: a.Input})
		if a.Target != "child" {
			child := a.child("child")
			child.Task.Input = a.Input
			a.waitFor(2, child, signalStep("note#1"))
		}
		return a.Input
	})
	withSecret := func(t *api.TaskSpec) { t.Input = jsonOf(secret) }
	var ids []string
	for _, target := range []string{"erased", "kept"} {
		id := s.submit(target, withSecret)
		repeatable(errOf(s.admin.Signal(s.ctx, id, api.SignalRequest{Name: "note", Key: "note", Value: jsonOf(secret)})), "task_finished")
		ids = append(ids, id, s.awaitStep(id, "child").TaskID)
	}
	s.await(ids[0], "completed")
	s.await(ids[2], "completed")
	copies := func() any {
		var counts []int
		for _, id := range ids {
			counts = append(counts, strings.Count(text(jsonOf([]any{s.task(id), must(s.admin.AllSteps(s.ctx, id))})), secret))
		}
		return counts
	}
	must(s.admin.Erase(s.ctx, ids[0], "a request"))
	s.expect("copies of the secret in both parents and children", copies(), []int{0, 0, 5, 3})
	s.expect("the erased task's key", s.submit("erased", withSecret), ids[0])
	s.keep("copies of the secret", copies)
}

// deadline times out a waiting and a suspended task, and starts a delayed one.
func (s *scenario) deadline() {
	due := time.Now().Add(4 * time.Second)
	s.serve(func(a *attempt) any {
		switch a.Target {
		case "suspended":
			a.wait(signalStep("never#1"))
		case "delayed":
			s.expect("a delayed task starts early", time.Now().Before(due), false)
		}
		return a.Target
	})
	delayed := s.submit("delayed", func(t *api.TaskSpec) { t.NotBefore = &due })
	for _, target := range []string{"waiting", "suspended"} {
		spec := s.spec(target)
		spec.Deadline = new(time.Now().Add(4 * time.Second))
		if target == "waiting" {
			spec.Action = "unserved"
		}
		v, err := s.admin.Submit(s.ctx, spec)
		if err != nil && time.Now().After(*spec.Deadline) { // a fault has delayed the request
			continue
		}
		s.await(must(v, err).TaskID, "timed_out")
		s.expect("the task timed out early", time.Now().Before(*spec.Deadline), false)
	}
	s.awaitResult(delayed, "delayed")
}

// backoff reports more outages than a task has retries, and then ends a long retry delay by hand.
func (s *scenario) backoff() {
	var outages atomic.Int32
	s.serve(func(a *attempt) any {
		switch {
		case a.Target == "outage" && outages.Add(1) <= 4:
			a.settle(api.Settlement{Verdict: api.VerdictFail, Error: "unavailable", Outage: true})
		case a.Target == "delayed" && !s.hasNoted("repaired"):
			a.settle(api.Settlement{Verdict: api.VerdictFail, Error: "not repaired"})
		}
		return true
	})
	outage := s.submit("outage", func(t *api.TaskSpec) { t.RetryPolicy = nil })
	delayed := s.submit("delayed", func(t *api.TaskSpec) {
		t.RetryPolicy.InitialDelaySeconds = time.Hour.Seconds()
		t.RetryPolicy.MaxDelaySeconds = time.Hour.Seconds()
	})
	s.eventually("the backoff", func() any { return s.task(delayed).InBackoff }, true)
	s.sleep(quietPeriod)
	t := s.task(delayed)
	s.expect("the state and the attempts in a backoff", []any{t.State, t.Attempts}, "[submitted 1]")
	s.note("repaired")
	s.eventually("the retried task", func() any {
		// A lost lease starts another backoff. Each round is a new retry, which may find the task running or completed.
		repeatable(errOf(s.admin.Retry(s.ctx, delayed)), "bad_state")
		return s.states(delayed)
	}, "completed")
	s.awaitResult(outage, true)
}

// gate returns a result that a schema rejects, then one that a reviewer rejects, and then a good one.
func (s *scenario) gate() {
	s.serveAs(s.admin, api.Manifest{AgentID: s.fleet + ".reviewer", FleetID: s.fleet, Dedicated: true, Capabilities: []api.Capability{{Action: "review", Target: "*"}}},
		func(a *attempt) any {
			var about struct{ Result string }
			check(json.Unmarshal(a.Context, &about))
			return map[string]any{"passed": about.Result != "sloppy", "reason": "too sloppy"}
		})
	s.serve(func(a *attempt) any { return []string{"malformed", "sloppy", "good"}[min(a.Attempt, 3)-1] })
	id := s.submit("main", func(t *api.TaskSpec) {
		t.Gate = jsonOf(api.Gate{Schema: []byte(`{"enum":["sloppy","good"]}`), Check: &api.Hook{Action: "review", MaxRetries: new(50)}})
	})
	s.awaitResult(id, "good")
}

// retryOnce retries a workflow that always fails, or its child, as often as a task remembers. It then repeats the oldest and
// the newest request, which must start nothing.
func (s *scenario) retryOnce() {
	s.serve(func(a *attempt) any {
		if a.Target == "main" {
			a.wait(a.child("child"))
		}
		a.fail("broken")
		return nil
	})
	id := s.submit("main")
	s.await(id, "failed")
	child := s.awaitStep(id, "child").TaskID
	path := "/v1/tasks/" + []string{id, child}[s.rng.IntN(2)] + "/retry"
	retry := func(number int) string {
		header := s.adminHeader()
		header.Set("Idempotency-Key", fmt.Sprint("retry-", number))
		s.expect("a retry", s.sendPlain(plainRequest{method: http.MethodPost, path: path, body: "{}", header: header}).code, accepted)
		return fmt.Sprint(s.await(id, "failed").Epoch, s.await(child, "failed").Epoch)
	}
	var epochs string
	for number := range task.MaxRetryRequests {
		before := epochs
		epochs = retry(number)
		s.expect("a new retry has started nothing", epochs == before, false)
	}
	for _, number := range []int{0, task.MaxRetryRequests - 1} {
		got := retry(number)
		subject := fmt.Sprint("the epochs after the repetition of retry ", number, " at ", path)
		if got != epochs {
			subject += s.historyOf(id) + s.historyOf(child)
		}
		s.expect(subject, got, epochs)
	}
}

// retryRace asks for the retry of a child while that fails. Its workflow handles the failure, so it must not run again.
func (s *scenario) retryRace() {
	started := make(chan struct{})
	start := sync.OnceFunc(func() { close(started) })
	work := time.Duration(s.rng.Int64N(int64(maxRaceLead)))
	from := []string{"", "pack"}[s.rng.IntN(2)]
	s.serve(func(a *attempt) any {
		if a.Target == "main" {
			return a.wait(a.child("child")).State
		}
		s.awaitStep(a.ParentTaskID, "child")
		a.value("pack")
		start()
		s.sleep(work)
		a.fail("broken")
		return nil
	})
	id := s.submit("main")
	child := s.awaitStep(id, "child").TaskID
	s.awaited.Store("the child's start")
	select {
	case <-started:
	case <-s.ctx.Done():
	}
	repeatable(errOf(s.admin.RetryFrom(s.ctx, child, from)), "bad_state", "failure_handled") // a success has ended a backoff
	s.awaitResult(id, api.StepFailed)
	s.await(child, "failed")
	retries := must(s.admin.Audit(s.ctx, api.AuditFilter{Shard: -1, TaskID: child, Verb: "retry"})).Records
	s.expect("the retries of a child whose failure was handled", len(retries), 0)
}

// maxRaceLead is about the time that a retry request takes.
const maxRaceLead = 120 * time.Millisecond

// historyOf returns a task's audit records, to explain a violation.
func (s *scenario) historyOf(id string) string {
	page, _ := s.admin.Audit(s.ctx, api.AuditFilter{Shard: -1, TaskID: id}) // an error must not hide the violation
	var lines strings.Builder
	for _, r := range page.Records {
		fmt.Fprintf(&lines, "\n%s %s %s by %q: %s", r.Time.Format("15:04:05.000"), id, r.Verb, r.Actor, r.To)
	}
	return lines.String()
}

// outputPatch completes tasks with the largest output patch, and with a larger one. Erasure deletes a patch with its result.
func (s *scenario) outputPatch() {
	result := jsonOf("result")
	largest := s.randomText(api.MaxOutputPatchBytes(len(result)))
	patches := map[string]string{"largest": largest, "larger": largest + "x", "erased": "secret"}
	s.serve(func(a *attempt) any {
		a.settle(api.Settlement{Verdict: api.VerdictComplete, Result: result, OutputPatch: patches[a.Target]})
		return nil
	})
	ids := []string{s.submit("largest"), s.submit("larger"), s.submit("erased")}
	for _, id := range ids {
		s.expect("the result", s.await(id, "completed").Result, result)
	}
	must(s.admin.Erase(s.ctx, ids[2], "a request"))
	stored := func() any {
		return []string{s.task(ids[0]).OutputPatch, s.task(ids[1]).OutputPatch, s.task(ids[2]).OutputPatch}
	}
	s.expect("the patches", stored(), []string{largest, "", ""})
	s.keep("the patches", stored)
}

package scenarios

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const leaseDuration = 6 * time.Second

// errLeaseEnded aborts an attempt that has given up its lease.
var errLeaseEnded = errors.New("the attempt has ended")

// handler returns a task's result. Like a workflow, it runs from the top in every attempt.
type handler func(*attempt) any

// attempt is one lease of a task. Its methods abort once the lease is lost.
type attempt struct {
	api.Lease
	s      *scenario
	client *client.Client
	agent  string
}

// serve starts the fleet's agent, which handles all targets.
func (s *scenario) serve(handle handler) {
	s.serveAs(s.admin, api.Manifest{AgentID: s.fleet, FleetID: s.fleet, Dedicated: true, Capabilities: []api.Capability{{Action: action, Target: "*"}}},
		func(a *attempt) any {
			s.expect("the fleet of a leased task", a.FleetID, s.fleet)
			if a.Target == verifier {
				return s.verify(a)
			}
			return handle(a)
		})
}

// serveAs registers an agent, and polls for its tasks until the script ends.
func (s *scenario) serveAs(c *client.Client, m api.Manifest, handle handler) {
	must(c.Register(s.ctx, m))
	s.workers.Go(func() {
		defer s.recoverAbort()
		for {
			for _, lease := range must(c.Lease(s.ctx, api.LeaseRequest{AgentID: m.AgentID, Max: 8, WaitSeconds: pollWait.Seconds()})).Tasks {
				a := &attempt{Lease: lease, s: s, client: c, agent: m.AgentID}
				s.workers.Go(func() {
					defer s.recoverAbort(lostLease...)
					a.settle(api.Settlement{Verdict: api.VerdictComplete, Result: jsonOf(handle(a))})
				})
			}
		}
	})
}

// lostLease has the codes with which the cluster refuses a former holder.
var lostLease = []string{"stale_lease", "task_not_held", "task_in_doubt", "task_finished", "cancelled", "deadline_passed", "bad_state", "result_rejected"}

// settle ends the attempt.
func (a *attempt) settle(outcome api.Settlement) {
	outcome.TaskID = a.TaskID
	outcome.Epoch = a.Epoch
	if v := must(a.client.Settle(a.s.ctx, a.agent, []api.Settlement{outcome}))[0]; v.Error != nil {
		check(v.Error)
	}
	check(errLeaseEnded)
}

func (a *attempt) renew() {
	must(a.client.Renew(a.s.ctx, a.TaskID, api.Claim{AgentID: a.agent, Epoch: a.Epoch}))
}

// fail ends the attempt and its task.
func (a *attempt) fail(reason string) {
	a.settle(api.Settlement{Verdict: api.VerdictFail, Error: reason, NoRetry: true})
}

func (a *attempt) save(steps ...api.StepRequest) []api.Step {
	return must(a.client.SaveSteps(a.s.ctx, a.TaskID, api.StepsRequest{AgentID: a.agent, Epoch: a.Epoch, Steps: steps})).Steps
}

// value tries to save a new random value as a step, and returns the step's value.
func (a *attempt) value(name string) string {
	var value string
	check(json.Unmarshal(a.save(api.StepRequest{Name: name, Value: jsonOf(rand.Text())})[0].Value, &value))
	a.s.mu.Lock()
	defer a.s.mu.Unlock()
	if key := a.Target + "/" + name; !slices.Contains(a.s.values[key], value) {
		a.s.values[key] = append(a.s.values[key], value)
	}
	return value
}

// runsOf returns how many values each step, given as TARGET/STEP, has had.
func (s *scenario) runsOf(steps ...string) (runs []int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, step := range steps {
		runs = append(runs, len(s.values[step]))
	}
	return runs
}

// waitFor opens steps, and returns them if enough have finished. Otherwise it suspends the task.
func (a *attempt) waitFor(need int, requests ...api.StepRequest) []api.Step {
	steps := a.save(requests...)
	var open []string
	for _, step := range steps {
		if step.State == api.StepOpen {
			open = append(open, step.Name)
		}
	}
	missing := need - (len(steps) - len(open))
	if missing <= 0 {
		return steps
	}
	must(a.client.Suspend(a.s.ctx, a.TaskID, api.SuspendRequest{AgentID: a.agent, Epoch: a.Epoch, Names: open, Need: missing}))
	late := api.StepsRequest{AgentID: a.agent, Epoch: a.Epoch, Steps: []api.StepRequest{{Name: "late", Value: jsonOf(true)}}}
	a.s.expect("a step is saved after its lease has ended", errOf(a.client.SaveSteps(a.s.ctx, a.TaskID, late)) == nil, false)
	check(errLeaseEnded)
	return nil
}

func (a *attempt) wait(request api.StepRequest) api.Step { return a.waitFor(1, request)[0] }

func signalStep(name string) api.StepRequest { return api.StepRequest{Name: name, Signal: true} }

// child returns the request for a child whose step has the name of its target.
func (a *attempt) child(target string) api.StepRequest {
	spec := a.s.spec(target)
	spec.IdempotencyKey = ""
	return api.StepRequest{Name: target, Task: &spec}
}

// saveUndo registers a task with the target undo-STEP as the undo of a step.
func (a *attempt) saveUndo(step string) {
	request := a.child("undo-" + step)
	request.Name = step + api.UndoSuffix
	request.Undo = true
	a.save(request)
}

// publish publishes a value under the name phase.
func (a *attempt) publish(value string) {
	a.save(api.StepRequest{Name: "!publish:phase", Value: jsonOf(map[string]string{"phase": value}), Publish: true})
}

// outcomeOf returns a finished step's value, or else its error code.
func outcomeOf(step api.Step) any {
	if step.State == api.StepDone {
		return step.Value
	}
	return step.ErrorCode
}

// note records that a handler has reached a point. A lost lease may repeat that, so only the first time counts.
func (s *scenario) note(label string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.ran, label) {
		s.ran = append(s.ran, label)
	}
}

func (s *scenario) noted() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.ran)
}

func (s *scenario) hasNoted(label string) bool { return slices.Contains(s.noted(), label) }

// noteTarget is a handler that only notes and returns its target.
func noteTarget(a *attempt) any {
	a.s.note(a.Target)
	return a.Target
}

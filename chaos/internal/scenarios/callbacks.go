package scenarios

import (
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/quorate/quorate/node/api"
)

// job is the step that gives a callback's URL to a third party, and jobTicket is the step that holds that URL.
const (
	job       = "job"
	jobTicket = job + api.CallbackStepSuffix
)

// saveCallback saves a new ticket for the job as a step, and returns the ticket that the step has.
func (a *attempt) saveCallback(step string) api.SavedCallback {
	created := must(a.client.CreateCallback(a.s.ctx, a.TaskID, api.CallbackRequest{AgentID: a.agent, Epoch: a.Epoch, Name: job}))
	return callbackOf(a.save(api.StepRequest{Name: step, Value: jsonOf(created.Saved(""))})[0])
}

func callbackOf(step api.Step) (saved api.SavedCallback) {
	check(json.Unmarshal(step.Value, &saved))
	return saved
}

// callStep returns the wait for a call of a callback, counted from 1.
func callStep(c api.SavedCallback, number int) api.StepRequest {
	return signalStep(fmt.Sprint(c.Signal, "#", number))
}

// callBack posts a value to a callback's URL, and returns the response's code.
func (s *scenario) callBack(c api.SavedCallback, value any) string {
	return s.sendPlain(plainRequest{method: http.MethodPost, path: c.URL, body: text(jsonOf(value))}).code
}

// callback fills a callback's mailbox, and repeats calls before and after the handler has read them.
func (s *scenario) callback() {
	const limit = api.MaxUnreadCallbacks
	s.serve(func(a *attempt) any {
		a.saveCallback("misplaced")
		c := a.saveCallback(jobTicket)
		a.value(job)
		a.wait(signalStep("read#1"))
		var waits []api.StepRequest
		for i := range limit {
			waits = append(waits, callStep(c, i+1))
		}
		steps := a.waitFor(limit, waits...)
		a.wait(signalStep("end#1"))
		var got []any
		for _, step := range append(steps, a.wait(callStep(c, limit+1))) {
			got = append(got, outcomeOf(step))
		}
		return got
	})
	id := s.submit("main")
	c := callbackOf(s.awaitStep(id, jobTicket))
	s.expect("a ticket that its step does not hold", s.callBack(callbackOf(s.awaitStep(id, "misplaced")), "misplaced"), "callback_not_found")
	var want []int
	for i := range limit {
		s.expect("a call below the limit", s.callBack(c, i), accepted)
		want = append(want, i)
	}
	s.expect("a repeated call at the limit", s.callBack(c, 0), accepted)
	s.expect("a new call at the limit", s.callBack(c, limit), "callback_busy")
	s.signal(id, "read", true)
	s.awaitStep(id, "end#1")
	s.expect("a repetition of a call that was read", s.callBack(c, 1), accepted)
	s.expect("the refused call after the others were read", s.callBack(c, limit), accepted)
	s.signal(id, "end", true)
	s.expect("unread signals", s.awaitResult(id, append(want, limit)).UnreadSignals, 0)
	s.expect("a call after the end", s.callBack(c, "late"), "task_finished")
}

// callbackRetry retries a workflow after its job, then from its job, and then forks it there. A job that starts again must
// not get the answer to an earlier job.
func (s *scenario) callbackRetry() {
	s.serve(func(a *attempt) any {
		c := a.saveCallback(jobTicket)
		a.value(job)
		answer := a.wait(callStep(c, 1))
		a.wait(signalStep("end#1"))
		return answer.Value
	})
	id := s.submit("main")
	first := callbackOf(s.awaitStep(id, jobTicket))
	s.expect("the first job's answer", s.callBack(first, "first"), accepted)
	s.awaitStep(id, "end#1")
	s.cancel(id)
	s.await(id, "cancelled")
	s.retry(id)
	s.expect("a call after a retry that keeps the job", s.callBack(first, "unread"), accepted)
	s.cancel(id)
	s.await(id, "cancelled")
	must(s.admin.RetryFrom(s.ctx, id, job))
	second := callbackOf(s.awaitStep(id, jobTicket))
	s.expect("a call of the replaced URL", s.callBack(first, "late"), "callback_not_found")
	s.expect("the second job's answer", s.callBack(second, "second"), accepted)
	s.signal(id, "end", true)
	s.expect("unread signals", s.awaitResult(id, "second").UnreadSignals, 0)
	fork := must(s.admin.Fork(s.ctx, id, api.ForkRequest{FromStep: job, Key: "fork"})).TaskID
	s.expect("the fork's answer", s.callBack(callbackOf(s.awaitStep(fork, jobTicket)), "fork"), accepted)
	s.expect("the fork's unread signals", s.awaitResult(fork, "fork").UnreadSignals, 0)
	s.expect("runs of the job", s.runsOf("main/job"), []int{3})
}

// callbackEffect gives a callback's URL to a payment. That payment never runs again, so the URL must not be replaced.
func (s *scenario) callbackEffect() {
	s.allowEffects()
	s.serve(func(a *attempt) any {
		if a.Target == "pay" {
			return a.pay()
		}
		a.value("plan")
		c := a.saveCallback(jobTicket)
		a.wait(a.payment(job+"/pay", "account"))
		a.value(job)
		answer := a.wait(callStep(c, 1))
		a.wait(signalStep("end#1"))
		return answer.Value
	})
	id := s.submit("main")
	s.expect("the answer", s.callBack(callbackOf(s.awaitStep(id, jobTicket)), "paid"), accepted)
	s.awaitStep(id, "end#1")
	s.cancel(id)
	s.await(id, "cancelled")
	s.expectRefusal("a retry from before the callback", errOf(s.admin.RetryFrom(s.ctx, id, "plan")), "retry_needs_choice")
	s.expectRefusal("a fork from before the callback", errOf(s.admin.Fork(s.ctx, id, api.ForkRequest{FromStep: "plan"})), "retry_needs_choice")
	fork := must(s.admin.Fork(s.ctx, id, api.ForkRequest{FromStep: "plan", Key: "fork", Force: true})).TaskID
	s.signal(fork, "end", true)
	s.awaitResult(fork, "paid")
	s.expect("payments", s.payments("account"), []int{1})
}

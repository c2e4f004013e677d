package scenarios

import (
	"sync/atomic"

	"github.com/quorate/quorate/node/api"
)

// revision deploys revision 2 while runs of revisions 0 and 1 wait. Only a run that has not begun takes the new one.
func (s *scenario) revision() {
	var deployed atomic.Bool
	s.serve(func(a *attempt) any {
		revision := 0
		switch {
		case deployed.Load():
			revision = a.offerRevision(2)
		case a.Target != "old" && a.Target != "old-retried":
			revision = a.offerRevision(1)
		}
		a.value("work")
		if len(a.Input) > 0 { // it has continued
			return revision
		}
		a.publish("begun")
		a.wait(signalStep("go#1"))
		if a.Target == "continued" {
			must(a.client.Continue(s.ctx, a.TaskID, api.ContinueRequest{AgentID: a.agent, Epoch: a.Epoch, Input: jsonOf("next")}))
			check(errLeaseEnded)
		}
		return revision
	})
	targets := []string{"old", "old-retried", "kept", "retried", "continued"}
	ids := map[string]string{}
	for _, target := range targets {
		ids[target] = s.submit(target)
	}
	for _, target := range targets {
		s.awaitStep(ids[target], "go#1")
	}
	deployed.Store(true)
	for _, target := range []string{"old-retried", "retried"} { // the retry deletes every step
		s.cancel(ids[target])
		s.await(ids[target], "cancelled")
		must(s.admin.RetryFrom(s.ctx, ids[target], "work"))
	}
	signalled := s.submit("signalled", after(ids["old"]))
	s.signal(signalled, "go", true) // an unread signal does not begin a run
	for _, target := range targets {
		s.signal(ids[target], "go", true)
	}
	for i, want := range []int{0, 0, 1, 1, 2} {
		s.awaitResult(ids[targets[i]], want)
	}
	s.awaitResult(signalled, 2)
	for want, target := range []string{"old", "kept"} {
		s.awaitResult(must(s.admin.Fork(s.ctx, ids[target], api.ForkRequest{FromStep: "work", Key: "fork-" + target})).TaskID, want)
	}
}

// offerRevision returns the revision of the attempt's run.
func (a *attempt) offerRevision(revision int) int {
	return must(a.client.SaveSteps(a.s.ctx, a.TaskID, api.StepsRequest{AgentID: a.agent, Epoch: a.Epoch, Revision: revision})).Revision
}

package scenarios

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/quorate/quorate/node/api"
)

// approvalPack is a rule pack under which the tool refund needs an approval. Its argument is the credential's name.
const approvalPack = `pack: %[1]s
version: "1"
rules:
  - id: refund
    trigger: {verbs: ["%[1]s:refund"]}
    validations: [{field: input.amount, less_than: 100}]
    on_violation: require_approval
    message: a person approves refunds
`

// waitCheck lets a pause refuse one of a task's tool calls, and a missing approval another. The check of each call
// reports a wait until its own cause has ended.
func (s *scenario) waitCheck() {
	tools := s.ownName("tools")
	pause := api.Pause{FleetID: s.fleet, Capability: tools + ":search"}
	must(s.admin.PauseTasks(s.ctx, pause))
	must(s.admin.PutPack(s.ctx, fmt.Sprintf(approvalPack, tools), ""))
	must(s.admin.BindFleet(s.ctx, s.fleet, []string{tools + "@1"}, ""))
	path := s.putTools("tools") + mcpPath // last, so that no node knows the credential without its controls
	var taskKey atomic.Value              // of the latest attempt
	s.serve(func(a *attempt) any {
		for !s.hasNoted("checked") {
			a.renew()
			taskKey.Store(a.client.TaskKey(a.Lease))
			s.sleep(pollInterval)
		}
		return true
	})
	id := s.submit("main")
	s.eventually("the task has started", func() any { return taskKey.Load() != nil }, true)
	send := func(path, tool string) string {
		return proxyCaller{s: s, token: taskKey.Load().(string)}.call(path, toolCall(tool))
	}
	checks := func() any {
		return []string{send(checkRoute+path, "search"), send(checkRoute+path, "refund"), send(checkRoute+path, "read")}
	}
	const waiting, over = "accepted waiting", "accepted over"
	for _, tool := range []string{"search", "refund"} {
		s.eventually("the refusal of "+tool+" offers a check", func() any { return send(path, tool) }, waiting)
	}
	s.eventually("the checks of a paused, an unapproved and a free tool", checks, []string{waiting, waiting, over})
	s.expect("the tools that have run", s.servedBy(tools), "[]")

	approver := s.as("ann", api.RoleApprover)
	checksOnceApproved := func() any {
		// A delayed call can use the approval, and another can then request a new one.
		for _, t := range s.list(api.TaskFilter{States: []string{"awaiting_approval"}}) {
			repeatable(errOf(approver.Approve(s.ctx, t.TaskID, api.Judgement{})), "already_approved", "bad_state")
		}
		return checks()
	}
	s.eventually("the checks after the approval", checksOnceApproved, []string{waiting, over, over})
	repeatable(errOf(s.admin.ResumeTasks(s.ctx, pause)), "resource_not_found")
	s.eventually("the checks after the pause", checksOnceApproved, []string{over, over, over})
	s.expect("a check was forwarded", slices.Contains(s.servedBy(tools), "read"), false)
	s.note("checked")
	s.await(id, "completed")
}

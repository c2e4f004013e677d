package scenarios

import (
	"fmt"

	"github.com/quorate/quorate/node/api"
)

// purgeFence purges a fleet as soon as a workflow has requested its children. The cluster simulation repeats some of those
// requests seconds later, when the shards have forgotten the children.
func (s *scenario) purgeFence() {
	const children = 8
	must(s.admin.PutFleet(s.ctx, api.Fleet{FleetID: s.fleet}))
	// A purge would delete an agent of the fleet. The script makes the attempt itself, so that none outlasts the purge.
	must(s.admin.Register(s.ctx, api.Manifest{AgentID: s.fleet, Capabilities: []api.Capability{{Action: s.fleet, Target: "*"}}}))
	s.submit("main", func(t *api.TaskSpec) { t.Action = s.fleet })
	var leases []api.Lease
	s.eventually("the workflow is leased", func() any {
		leases = must(s.admin.Lease(s.ctx, api.LeaseRequest{AgentID: s.fleet, Max: 1, WaitSeconds: pollWait.Seconds()})).Tasks
		return len(leases)
	}, 1)
	for i := range children {
		child := s.spec(fmt.Sprint("child-", i), unserved) // its key selects the shard
		request := api.StepsRequest{AgentID: s.fleet, Epoch: leases[0].Epoch, Steps: []api.StepRequest{{Name: child.Target, Task: &child}}}
		repeatable(errOf(s.admin.SaveSteps(s.ctx, leases[0].TaskID, request)), lostLease...)
	}
	repeatable(errOf(s.admin.PurgeFleet(s.ctx, s.fleet)), "resource_not_found")
	s.sleep(propagation)
	left := s.targets(api.TaskFilter{})
	if !s.load.clocksWrong.Load() { // a clock that is ahead ends the fence
		s.expect("the tasks of the purged fleet", left, "[]")
	}
}

package problem

import "github.com/quorate/quorate/node/api"

var (
	InvalidFleet = declare(entry{
		code: "invalid_fleet", status: 422, layer: 7, retry: api.RetryNo,
		meaning: "The fleet's name or record is invalid.",
		noHint:  inDetail,
	})
	fleetUndeclared = declare(entry{
		code: "fleet_undeclared", status: 422, layer: 7, retry: api.RetryNo,
		meaning: "The cluster accepts only declared fleets, and this fleet has no record.",
		hint:    "check the name with quorate fleet list, or declare the fleet with quorate fleet put",
	})
	fleetClosed = declare(entry{
		code: "fleet_closed", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "The fleet is closed, and the caller has an agent token without a fleet.",
		hint:    "use a token of that fleet; create one with quorate token create --role agent --fleet FLEET",
	})
	fleetInUse = declare(entry{
		code: "fleet_in_use", status: 409, layer: 7, retry: api.RetryNo,
		meaning: "The fleet is closed and has tasks, which deleting its record would open to shared agents.",
		hint:    "wait until its tasks have expired, or open it first with quorate fleet put FLEET --closed=false",
	})
	agentOfOtherFleet = declare(entry{
		code: "agent_of_other_fleet", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "The agent ID is registered outside the token's fleet. Agent IDs are unique in the cluster.",
		hint:    "choose another agent ID, or ask a cluster administrator to deregister the agent",
	})
	agentNotDedicated = declare(entry{
		code: "agent_not_dedicated", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "A fleet's token requested work for an agent that is registered as a shared agent.",
		hint:    "register the agent again with this token",
	})
)

// FleetUndeclared rejects a fleet that has no record.
func FleetUndeclared(fleet string) *api.Error {
	return fleetUndeclared.Errorf("fleet %.80q is not declared, and the cluster accepts only declared fleets", fleet)
}

// FleetClosed rejects a shared agent token's request for a closed fleet.
func FleetClosed(fleet string) *api.Error {
	return fleetClosed.Errorf("fleet %s is closed to agent tokens without a fleet", fleet)
}

// CoversClosedFleets rejects a shared agent token's request for something that cannot be filtered by fleet.
func CoversClosedFleets(what string) *api.Error {
	return fleetClosed.Errorf("%s would include a fleet that is closed to agent tokens without a fleet", what).WithHint("use a token that does not have the role agent")
}

// FleetInUse rejects the deletion of a closed fleet's record.
func FleetInUse(fleet string) *api.Error {
	return fleetInUse.Errorf("fleet %s is closed and still has tasks; deleting its record would open them to shared agents", fleet)
}

// AgentOfOtherFleet rejects a request to act as an agent of another fleet, which it does not name.
func AgentOfOtherFleet(agent string) *api.Error {
	return agentOfOtherFleet.Errorf("agent %.256q is registered outside the fleets that this token may access", agent)
}

// AgentNotDedicated rejects a fleet token's request for a shared agent's work.
func AgentNotDedicated(agent, fleet string) *api.Error {
	return agentNotDedicated.Errorf("agent %.256q serves all open fleets, but the token is restricted to fleet %s", agent, fleet)
}

package problem

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
)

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
		meaning: "The fleet is closed or disabled, and has tasks, tokens or settings that its record protects or restricts. Or a purge would lose an undo, or the outcome of an effect.",
		hint:    "list them with quorate fleet objects FLEET, and delete them with quorate fleet remove FLEET --purge",
	})
	FleetDisabled = declare(entry{
		code: "fleet_disabled", status: 403, layer: 7, retry: api.RetryNo,
		meaning: "A cluster administrator has disabled the fleet, so its tokens and new work are rejected.",
		hint:    "ask a cluster administrator to run quorate fleet enable FLEET",
	})
	Paused = declare(entry{
		code: "paused", status: 409, layer: 7, retry: api.RetryNo,
		meaning: "An action, a handoff or an outbound call would start at once, but its cluster, fleet, capability or task tree is paused.",
		hint:    "repeat the request after quorate resume",
	})
	PoolNotGranted = declare(entry{
		code: "pool_not_granted", status: 403, layer: 7, retry: api.RetryNo,
		meaning: "A pool's agent has asked for a child or hook that the fleet does not grant, or for a task outside its tree.",
		hint:    "ask a cluster administrator to run quorate fleet put FLEET --pool-grant ACTION:TARGET",
	})
	notOwner = declare(entry{
		code: "not_owner", status: 403, layer: 7, retry: api.RetryNo,
		meaning: "An admin wrote the object, so a token without the admin role cannot change or delete it.",
		hint:    "ask an admin to change it",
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

// FleetInUse rejects the removal of a fleet that has objects of the given kinds.
func FleetInUse(fleet string, kinds []string) *api.Error {
	return fleetInUse.Errorf("fleet %s is closed or disabled, and still has objects of these kinds: %s", fleet, strings.Join(kinds, ", "))
}

// maxNamedTasks limits the task IDs of one kind in an error.
const maxNamedTasks = 20

// FleetOwesUndo rejects the purge of a fleet with tasks that owe an undo, or whose effects have an unknown outcome.
func FleetOwesUndo(fleet string, owing, unknown []string) *api.Error {
	var reasons []string
	add := func(what string, ids []string) {
		if len(ids) > 0 {
			reasons = append(reasons, fmt.Sprintf("%s (%d): %s", what, len(ids), strings.Join(ids[:min(len(ids), maxNamedTasks)], ", ")))
		}
	}
	add("workflows that still owe an undo", owing)
	add("effects that are running or have an unknown outcome", unknown)
	err := fleetInUse.Errorf("fleet %s cannot be purged yet; %s", fleet, strings.Join(reasons, "; "))
	if len(owing) == 0 {
		return err.WithHint("wait for the running effects or cancel them, settle each unknown one with quorate task resolve, and purge again")
	}
	return err.WithHint("with the fleet enabled and its workers running, run quorate task cancel --fleet %s --yes, and purge again when those tasks have finished; "+
		"quorate task why explains one that does not finish", fleet)
}

// NotOwner rejects a change of an object by a caller of a lower level. Some kinds have released codes of their own.
func NotOwner(x control.OwnedObject, caller ledger.Level) *api.Error {
	noun := strings.ReplaceAll(x.Kind(), "_", " ")
	switch {
	case caller == ledger.LevelApplication && x.Kind() == "limit":
		return LimitSetByAdmin(x.Name, x.Writer.Name)
	case caller == ledger.LevelApplication && x.Kind() == control.ScheduleResource:
		return ScheduleProtected.Errorf("schedule %q was last written by the admin %s", x.Name, x.Writer.Name)
	case x.Level < ledger.LevelPlatform:
		return notOwner.Errorf("%s %.80q was last written by the admin %s", noun, x.Name, x.Writer.Name)
	case x.Fleet == control.EveryFleet:
		return ManagedByCluster("the default "+noun+" of fleet", x.Fleet).WithHint("use a setting that is at least as strict as that default, or ask a cluster administrator")
	case x.Kind() == "pause":
		return ManagedByCluster("the pause by", x.Writer.Name).WithHint("ask a cluster administrator to end it")
	case x.Name == "":
		return ManagedByCluster("the "+noun+" of fleet", x.Fleet).WithHint("ask a cluster administrator to change it")
	}
	return ManagedByCluster(noun, x.Name)
}

// AgentOfOtherFleet rejects a request to act as an agent of another fleet, which it does not name.
func AgentOfOtherFleet(agent string) *api.Error {
	return agentOfOtherFleet.Errorf("agent %.256q is registered outside the fleets that this token may access", agent)
}

// AgentNotDedicated rejects a fleet token's request for a shared agent's work.
func AgentNotDedicated(agent, fleet string) *api.Error {
	return agentNotDedicated.Errorf("agent %.256q serves all open fleets, but the token is restricted to fleet %s", agent, fleet)
}

package health

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/advice"
	"github.com/quorate/quorate/node/internal/cluster/meter"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// maxDoctorReasons limits the capabilities or unmet requirements that one check names.
const maxDoctorReasons = 20

// checkCounts is the name of the check for shards that did not report their tasks.
const checkCounts = "task counts"

// checkTasks reports the tasks that need attention, with one result for each cause and fleet.
func (n *Health) checkTasks(ctx context.Context, c *api.Cluster, s survey, add route.AddCheck) {
	var total attention
	named := 0
	for _, fleet := range slices.Sorted(maps.Keys(s)) {
		if fleet == "" {
			continue
		}
		named++
		if named > meter.MaxFleets {
			s.of("").add(s[fleet])
			delete(s, fleet)
		}
	}
	causes := n.deadLetterCauses(ctx, s)
	for _, fleet := range slices.Sorted(maps.Keys(s)) {
		total.add(s[fleet])
		n.checkFleetTasks(fleet, s[fleet], causes[fleet], c.Partial, add)
	}
	counted := ""
	if c.Partial {
		counted = ", among the tasks that could be counted"
	}
	if len(c.MissingShards) > 0 {
		add(route.LayerCoordination, checkCounts, route.CheckWarn, "wait for the election, or start the nodes that are down", "%s", c.DescribePartial())
	}
	if unmet := n.checkRequirements(ctx, add); !unmet && total.WithoutAgent == 0 {
		add(route.LayerExecution, "execution", route.CheckOK, "", "%d healthy agents; every queued task has a capable agent%s", c.Agents[api.AgentHealthy], counted)
	}
	if total.DeadLetters == 0 {
		add(route.LayerCoordination, api.CheckDeadLetters, route.CheckOK, "", "none%s", counted)
	}
}

func (n *Health) checkFleetTasks(fleet string, a *attention, deadLetterCause string, partial bool, add route.AddCheck) {
	warn := func(layer int, name string, tasks int, hint, cause string) {
		if tasks == 0 {
			return
		}
		subject := countOf(tasks)
		if partial {
			subject = "at least " + subject
		}
		if fleet != "" && fleet != api.DefaultFleet {
			subject += " of fleet " + fleet
		}
		add.About(route.Subject{Fleet: fleet, Tasks: tasks})(layer, name, route.CheckWarn, hint, "%s %s", subject, cause)
	}
	in := advice.Flag("fleet", fleet)
	if a.WithoutAgent > 0 {
		flags := advice.Flag("can", a.Capabilities[0])
		if n.fleets.IsClosed(fleet) {
			flags += in
		}
		hint := "start a capable agent: quorate agent run --id NAME" + flags + " -- COMMAND"
		if n.needsDedicatedAgents(fleet) {
			hint = dedicatedHint + "; or " + hint
		}
		warn(route.LayerExecution, "execution", a.WithoutAgent, hint, "cannot start: no healthy agent can do "+strings.Join(a.Capabilities, ", "))
	}
	warn(route.LayerCoordination, "waiting tasks", a.Overdue, "add agents, or find the cause with quorate task why "+a.OverdueTask,
		fmt.Sprintf("waited more than %.0f minutes for an agent", longWait.Minutes()))
	warn(route.LayerGovernance, "approvals", a.Unapproved, "review them with quorate task list --state awaiting_approval"+in+"; then run quorate task approve ID",
		fmt.Sprintf("waited more than %.0f minutes for approval", longApprovalWait.Minutes()))
	warn(route.LayerCoordination, "in doubt", a.InDoubt, "find them with quorate task list --state unknown"+in+"; quorate task why ID shows how to resolve one",
		"stopped with an unknown outcome")
	warn(route.LayerGovernance, "rollbacks", a.FailedRollbacks, "find them with quorate task list --rollback-failed"+in+"; quorate task why ID shows how to continue",
		"could not be rolled back")
	hint := fmt.Sprintf("see the errors with quorate task list --dead-letters%[1]s; fix the cause and run quorate task retry --dead-letters%[1]s, "+
		"or run quorate task dismiss --dead-letters%[1]s; a retry repeats effects that were rolled back, such as a refunded charge", in)
	if n.FormatOf(spec.ControlShard) < ledger.Format5 { // nothing refuses the retry of a handled failure yet
		hint = "see the errors with quorate task list --state failed" + in + "; run quorate task why ID before a retry, because a workflow may have handled the failure"
	}
	warn(route.LayerCoordination, api.CheckDeadLetters, a.DeadLetters, hint, "failed permanently"+deadLetterCause)
}

// maxDoctorPages limits the pages of ready tasks in which the doctor looks for an unmet requirement.
const maxDoctorPages = 10

// checkRequirements warns about each fleet whose requirements leave ready tasks without an agent.
func (n *Health) checkRequirements(ctx context.Context, add route.AddCheck) (unmet bool) {
	caller, seen := api.CallerOf(ctx), map[string]bool{}
	examples, reasons := map[string]string{}, map[string][]string{} // by fleet
	f := api.TaskFilter{FleetID: caller.Fleet, States: []string{"ready"}, Limit: api.MaxPage, Partial: true}
	if api.IsStale(ctx) { // a caller that polls reads one page, without payloads
		f = api.TaskFilter{FleetID: f.FleetID, States: f.States, Last: api.MaxPage, Brief: true, Partial: true}
	}
	for i := 0; i < maxDoctorPages && n.eligibility.HasRequirements() && (i == 0 || f.Cursor != ""); i++ {
		page, _ := n.tasks.Tasks(ctx, f) // other checks report unavailable shards
		for _, t := range page.Tasks {
			var w api.Why
			kind := fmt.Sprintln(t.FleetID, t.Action, t.Target, len(t.ApprovedBy))
			if !seen[kind] && caller.Sees(t.FleetID) && n.whyDistrusted(ctx, &w, &t) {
				examples[t.FleetID] = t.TaskID
				reasons[t.FleetID] = append(reasons[t.FleetID], w.Summary)
			}
			seen[kind] = true
		}
		f.Cursor = page.NextCursor
	}
	for _, fleet := range slices.Sorted(maps.Keys(reasons)) {
		list := slices.Compact(slices.Sorted(slices.Values(reasons[fleet])))
		if more := len(list) - maxDoctorReasons; more > 0 {
			list = append(list[:maxDoctorReasons], fmt.Sprintf("waits for %d more requirements", more))
		}
		add.In(fleet)(route.LayerExecution, "execution", route.CheckWarn, "see what each agent lacks: quorate task why "+examples[fleet], "queued work %s", strings.Join(list, "; other work "))
	}
	return len(reasons) > 0
}

package health

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/cluster/streak"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/directory"
)

// Limits of the work of one run of the checks, whatever the number of tasks.
const (
	maxDiagnosedStreaks = 32 // streaks of attempts whose example is read; they are taken from each fleet in turn
	maxDiagnosedFleets  = 8  // fleets whose dead letters are counted by cause
	diagnosisTimeout    = 2 * time.Second
)

// Names of the checks for recent failures. The services that own the last two also report under them.
const (
	checkAttempts    = "attempts"
	checkSubmissions = "submissions"
	checkAccess      = "access"
	checkHandoff     = "handoff"
	checkGates       = "quality gates"
)

// streaksHere returns this node's streaks with their causes. It omits an attempt whose task has since been
// cancelled or dismissed, or whose failure a workflow has handled.
func (n *Health) streaksHere(caller *api.Caller) []streak.Streak {
	list := n.streaks.Report(n.LedgerMillis(), func(fleet string) bool { return mayRead(*caller, fleet) })
	for i := range list {
		s := &list[i]
		kept := s.Failures[:0]
		for _, f := range s.Failures {
			if f.Cause != "" || n.readCause(s.Kind, &f) {
				kept = append(kept, f)
			}
		}
		s.Failures = kept
	}
	return list
}

// readCause completes a failure from the local replica, and reports whether the failure still counts.
func (n *Health) readCause(kind streak.Kind, f *streak.Failure) bool {
	id, _ := ledger.ParseTaskID(f.Task) // the recorder has formatted it
	m := n.TaskShard(id.Shard())
	if m == nil {
		return false
	}
	t, found, err := m.Peek(id)
	if !found || err != nil {
		return false
	}
	if kind == streak.Handoff {
		h := t.Txn.Handoff(uint32(f.Serial))
		if h != nil {
			f.Cause = api.ErrorCause(handoffCause(h.State.String(), h.To, h.Reason))
		}
		return h != nil
	}
	f.Cause = api.ErrorCause(t.Error)
	if f.Cause == "" && t.State == ledger.StateTimedOut {
		f.Cause = "the task timed out"
	}
	f.Final = t.DeadLetter() && (n.knowsHandledFailures() || !t.Steps.Owned)
	return f.Final || !t.State.Terminal() && t.Error != ""
}

// knowsHandledFailures reports whether a child stops being a dead letter when its workflow handles the failure.
func (n *Health) knowsHandledFailures() bool { return n.FormatOf(spec.ControlShard) >= ledger.Format5 }

// finding is the warning about one streak.
type finding struct {
	findingKey
	kind    streak.Kind
	detail  string
	example string // a task
	others  int    // further streaks with the same key
}

type findingKey struct {
	layer       int
	name, fleet string
}

// checkStreaks warns about the longest failing streak of each check, layer and fleet.
func (n *Health) checkStreaks(ctx context.Context, reports []streak.Streak, add route.AddCheck) {
	ctx, cancel := n.WithPeerTimeout(ctx, diagnosisTimeout)
	defer cancel()
	var findings []*finding
	byKey := map[findingKey]*finding{}
	for _, s := range diagnosable(streak.Merge(reports)) {
		if n.eligibility.IsTestFleet(s.Fleet) {
			continue
		}
		f, ok := n.diagnose(ctx, &s)
		if known := byKey[f.findingKey]; known == nil && ok {
			byKey[f.findingKey] = &f
			findings = append(findings, &f)
		} else if ok {
			known.others++
		}
	}
	for _, f := range findings {
		if f.others > 0 {
			f.detail += fmt.Sprintf("; similar warnings omitted: %d", f.others)
		}
		add.In(f.fleet)(f.layer, f.name, route.CheckWarn, streakAdvice(f.kind, f.example), "%s", f.detail)
	}
}

// streakAdvice returns the next command for a failing streak.
func streakAdvice(kind streak.Kind, example string) string {
	switch kind {
	case streak.Submission:
		return "correct the task or the rule; quorate compliance validate FILE shows each rule's verdict on the task in a JSON file"
	case streak.Request:
		return "give the caller a valid token with the access that it needs; quorate token list shows the tokens"
	}
	return "see an example: quorate task why " + example
}

// diagnosable keeps maxDiagnosedStreaks of the streaks of attempts, so that no fleet crowds out another.
func diagnosable(all []streak.Streak) (list []streak.Streak) {
	var rounds [][]streak.Streak // round i has the streak of rank i in each fleet
	ranks := map[string]int{}
	for _, s := range all {
		if s.Kind != streak.Attempt {
			list = append(list, s)
			continue
		}
		rank := ranks[s.Fleet]
		ranks[s.Fleet]++
		if rank == len(rounds) {
			rounds = append(rounds, nil)
		}
		rounds[rank] = append(rounds[rank], s)
	}
	attempts := slices.Concat(rounds...)
	return append(list, attempts[:min(len(attempts), maxDiagnosedStreaks)]...)
}

// diagnose describes a failing streak. It fails for a kind of a later release, and if it cannot read the example.
func (n *Health) diagnose(ctx context.Context, s *streak.Streak) (f finding, ok bool) {
	example := s.Commonest(api.ErrorPattern)
	count := len(s.Failures)
	f.fleet = s.Fleet
	f.kind = s.Kind
	f.example = example.Task
	switch s.Kind {
	case streak.Handoff:
		f.layer, f.name = route.LayerSession, checkHandoff
		f.detail = lastOf(count, "handoff") + " of " + s.Subject + inFleet(s.Fleet) + " failed"
	case streak.Attempt:
		t, err := n.tasks.Task(ctx, example.Task, 0)
		if err != nil { // other checks report unavailable shards
			return f, false
		}
		f.layer, f.name = n.layerOfError(ctx, &t), checkAttempts
		f.detail = lastOf(count, "attempt") + " of " + s.Subject + inFleet(s.Fleet) + " failed"
		if f.layer == route.LayerVerification {
			f.name = checkGates
			f.detail += " a gate"
		} else if f.layer == route.LayerSession && n.handoffProblems(&t).unresolved {
			f.name = checkHandoff
		}
	case streak.Submission:
		f.layer, f.name = route.LayerGovernance, checkSubmissions
		f.detail = "the rules refused " + lastOf(count, "submission") + " of " + s.Subject + inFleet(s.Fleet)
	case streak.Request:
		f.layer, f.name = route.LayerCommunication, checkAccess
		f.detail = fmt.Sprintf("at least %d requests%s were denied in the last %.0f minutes", count, inFleet(s.Fleet), streak.Window.Minutes())
	default:
		return f, false
	}
	if example.Cause != "" {
		f.detail += "; commonest cause: " + example.Cause
	}
	return f, true
}

func lastOf(count int, noun string) string {
	if count == 1 {
		return "the last " + noun
	}
	return fmt.Sprintf("the last %d %ss", count, noun)
}

func inFleet(fleet string) string {
	if fleet == "" || fleet == api.DefaultFleet {
		return ""
	}
	return " in fleet " + fleet
}

// dropContradictions omits the passing result of a service whose recent failures have a warning.
func dropContradictions(results []result) []result {
	for _, name := range []string{checkHandoff, checkGates} {
		if slices.ContainsFunc(results, func(r result) bool { return r.check == name && r.Status == route.CheckWarn }) {
			results = slices.DeleteFunc(results, func(r result) bool { return r.check == name && r.Status == route.CheckOK })
		}
	}
	return results
}

// deadLetterCauses describes the commonest cause of dead letters and its layer, for the fleets that have the most.
func (n *Health) deadLetterCauses(ctx context.Context, s survey) map[string]string {
	if !n.knowsHandledFailures() {
		return nil
	}
	ctx, cancel := n.WithPeerTimeout(ctx, diagnosisTimeout)
	defer cancel()
	fleets := slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(fleet string) bool { return fleet == "" || s[fleet].DeadLetters == 0 })
	slices.SortStableFunc(fleets, func(a, b string) int { return s[b].DeadLetters - s[a].DeadLetters })
	causes := map[string]string{}
	for _, fleet := range fleets[:min(len(fleets), maxDiagnosedFleets)] {
		filter := api.TaskFilter{FleetID: fleet, DeadLetters: true, Partial: true}
		count, err := n.tasks.Count(ctx, api.TaskCountRequest{TaskFilter: filter, GroupBy: api.GroupByCause})
		if err != nil || len(count.Groups) == 0 { // the check still has their number
			continue
		}
		g := count.Groups[0]
		t, err := n.tasks.Task(ctx, g.TaskID, 0)
		if err != nil {
			continue
		}
		causes[fleet] = fmt.Sprintf("; commonest cause, in %s: %s:%s", layerTitle(n.layerOfError(ctx, &t)), g.Action, g.Target)
		if g.Cause != "" {
			causes[fleet] += ": " + g.Cause
		}
	}
	return causes
}

func isStuck(a *control.Agent) bool {
	return a.State == control.AgentDraining && a.Reason == directory.StuckReason
}

// checkStuck warns about the agents whose heartbeat says that they are stuck.
func (n *Health) checkStuck(add route.AddCheck) {
	byFleet := map[string][]string{}
	n.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) {
			if isStuck(a) {
				fleet := n.fleets.HomeOf(a).Pool()
				byFleet[fleet] = append(byFleet[fleet], a.ID)
			}
		})
	})
	for _, fleet := range slices.Sorted(maps.Keys(byFleet)) {
		slices.Sort(byFleet[fleet])
		add.In(fleet)(route.LayerDiscovery, "stuck agents", route.CheckWarn, "restart them; quorate agent list --state draining lists them",
			"agents%s report being stuck, and receive no tasks: %s", inFleet(fleet), joinFirst(byFleet[fleet]))
	}
}

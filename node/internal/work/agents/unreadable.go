package agents

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/dispatch"
	"github.com/quorate/quorate/sched"
)

const unreadableMillis = 30_000

// unreadableReport tells a shard's leader that a holder cannot read its task.
type unreadableReport struct {
	ID      ledger.TaskID `json:"id"`
	Agent   string        `json:"agent"`
	Epoch   uint64        `json:"epoch"`
	NotDone bool          `json:"not_done,omitempty"`
}

// releaseUnreadable turns an unreadable failure into a release if another agent should try, now or later.
func (n *Agents) releaseUnreadable(ctx context.Context, agent string, s *api.Settlement) error {
	if s.Verdict != api.VerdictFail || n.FormatOf(spec.ControlShard) < ledger.Format4 {
		return nil
	}
	id, err := n.tasks.ValidateClaim(s.TaskID, agent, s.Epoch)
	if err != nil {
		return err
	}
	release, err := route.OnLeader(ctx, n.Router, id.Shard(), route.MethodUnreadable, unreadableReport{id, agent, s.Epoch, s.NotDone}, n.unreadableHere)
	if err != nil {
		return err
	}
	if !release {
		t, err := n.tasks.Task(ctx, s.TaskID, 0)
		if err != nil || !waitsForCode(&t, s.NotDone, n.FormatOf(spec.ControlShard)) {
			return err
		}
		s.RetryAfterSeconds = unreadableMillis / 1000
		s.Error += " (waiting for a worker that can read it; start one, or run quorate task retry " + s.TaskID + " --from-step NAME)"
	}
	s.Verdict = api.VerdictRelease
	s.NoRetry = false
	s.Result = nil
	return nil
}

// reassignable reports whether another agent may run a task after its holder's failure.
func reassignable(t *api.Task, notDone bool) bool {
	once := t.Guarantee == ledger.BestEffort.String() || api.ExactlyOnce(t.Guarantee) && len(t.Verify) == 0
	return !t.SelfLeased && (!once || notDone)
}

// waitsForCode reports whether a task that no agent can read waits instead of failing.
func waitsForCode(t *api.Task, notDone bool, format uint8) bool {
	begun := t.StepCount > 0 || t.Revision > 0
	return format >= ledger.Format5 && begun && reassignable(t, notDone)
}

// unreadableHere runs on the shard's leader. It reports whether another agent should try now.
func (n *Agents) unreadableHere(ctx context.Context, q unreadableReport) (bool, error) {
	t, err := n.tasks.TaskHere(ctx, q.ID)
	if err == nil {
		err = n.AwaitControl(ctx) // a new worker may just have registered
	}
	if err != nil {
		return false, err
	}
	d := n.LeaseTable(q.ID.Shard())
	if d == nil || d.LeaderTerm() == 0 {
		return false, problem.ErrNotLeader
	}
	old, class, held := d.UnreadableOf(q.ID, q.Agent, q.Epoch)
	withheld := old.UntilMillis != 0
	if old.Epoch == q.Epoch || !held { // a repeated report gets the same decision
		return old.Epoch == q.Epoch && withheld, nil
	}
	if !reassignable(&t, q.NotDone) {
		return false, nil
	}
	next := lease.Unreadable{Epoch: q.Epoch, UntilMillis: n.NowMillis() + unreadableMillis}
	approvers := n.rules.ApproversOf(q.ID)
	var untried []string
	for _, a := range n.eligibility.Serving(t.FleetID) {
		if i := slices.Index(old.Agents, a.ID); a.ID == q.Agent || i >= 0 && old.Incarnations[i] == a.Incarnation {
			next.Agents = append(next.Agents, a.ID)
			next.Incarnations = append(next.Incarnations, a.Incarnation)
		} else if a.State == control.AgentHealthy && !rules.Among(approvers, a.ID) && n.servesClass(ctx, &a, class) {
			untried = append(untried, a.ID)
		}
	}
	overdue := withheld && slices.Contains(old.Agents, q.Agent) && n.NowMillis() >= old.UntilMillis
	if len(untried) == 0 || overdue && !n.anyWorks(ctx, untried) {
		if waitsForCode(&t, q.NotDone, n.FormatOf(spec.ControlShard)) {
			next.UntilMillis = 0 // an agent that registers during the delay gets a whole period to ask for the task
			d.SetUnreadable(q.ID, next)
		}
		return false, nil
	}
	d.SetUnreadable(q.ID, next)
	return true, nil
}

// servesClass reports whether an agent may lease the tasks of a scheduling class.
func (n *Agents) servesClass(ctx context.Context, a *control.Agent, class string) bool {
	var caps []string
	for _, c := range a.Capabilities {
		caps = append(caps, c.Action+":"+c.Target)
	}
	return sched.Matches(n.eligibility.Capabilities(ctx, n.fleets.HomeOf(a).Pool(), a.ID, caps), class)
}

// anyWorks reports whether one of the agents holds a task, or has recently completed one.
func (n *Agents) anyWorks(ctx context.Context, agents []string) bool {
	for _, agent := range agents {
		if n.scores.Progress(agent).Completed > n.NowMillis()-unreadableMillis {
			return true
		}
	}
	return slices.ContainsFunc(n.Dispatcher.Activities(ctx, agents), func(a dispatch.Activity) bool { return a.Working })
}

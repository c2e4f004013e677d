package dispatch

import (
	"context"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/policy/trust"
	"github.com/quorate/quorate/sched"
)

// A substitute for a failing agent is a healthy agent that serves the same fleets, has the same capability and demonstrably does
// better. A substitute either completed a task recently and does not keep failing, or it holds a task and its
// last attempt did not fail. Registration alone is not enough, so a queue never waits for an agent that takes
// no work. If all agents fail, none backs off.

// alternatives maps each other healthy agent to those capabilities of the failing agent s that it fully covers.
func (d *Dispatcher) alternatives(s *agentSlot, failed []string) map[string][]string {
	failing := slices.DeleteFunc(slices.Clone(s.caps), func(pattern string) bool { return !trust.Overlaps(failed, pattern) })
	covers := map[string][]string{}
	d.router.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) {
			if a.ID == s.agent || a.State != control.AgentHealthy || d.fleets.HomeOf(a).Pool() != s.home.Pool() {
				return
			}
			for _, pattern := range failing {
				if slices.ContainsFunc(a.Capabilities, func(k control.CapabilitySpec) bool {
					return sched.Matches([]string{k.Action + ":" + k.Target}, pattern)
				}) {
					covers[a.ID] = append(covers[a.ID], pattern)
				}
			}
		})
	})
	return covers
}

func (d *Dispatcher) substitutesFor(s *agentSlot, failed []string) (out trust.Substitutes) {
	covers := d.alternatives(s, failed)
	accept := func(agent string) {
		out.Covered = append(out.Covered, without(covers[agent], out.Covered)...)
		out.Example, out.Completed = agent, max(out.Completed, d.scores.Progress(agent).Completed)
	}
	var quiet []string // agents that are not failing, but have no recent success
	for _, agent := range slices.Sorted(maps.Keys(covers)) {
		switch p := d.scores.Progress(agent); {
		case !p.Failing && p.Completed > d.router.NowMillis()-lease.MaxRetryWait:
			accept(agent)
		case !p.Failed && !p.Failing:
			quiet = append(quiet, agent)
		}
	}
	quiet = slices.DeleteFunc(quiet, func(agent string) bool { return len(without(covers[agent], out.Covered)) == 0 })
	for _, a := range d.Activities(d.router.Ctx, quiet) {
		if a.Working && !a.Failing {
			accept(a.Agent)
		}
	}
	return out
}

// Activity is a node's view of an agent that leases tasks through it.
type Activity struct {
	Agent    string   `json:"agent"`
	Working  bool     `json:"working,omitempty"`  // the agent holds a task
	Failing  bool     `json:"failing,omitempty"`  // the agent's last attempt failed
	Withheld []string `json:"withheld,omitempty"` // capabilities that substitutes have taken over
	Backoff  string   `json:"backoff,omitempty"`  // until when, and why

	Exclusion *lease.Exclusion `json:"exclusion,omitempty"`
}

// Activities queries all nodes about the given agents. The result omits idle agents, and has nothing from
// nodes that time out or run an older release.
func (d *Dispatcher) Activities(ctx context.Context, agents []string) []Activity {
	if len(agents) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, trust.ReviewInterval)
	defer cancel()
	peers := d.router.Others()
	lists := make([][]Activity, len(peers)+1)
	var wg contain.Group
	for i, p := range peers {
		wg.Go(func() {
			lists[i], _ = route.CallPeer[[]string, []Activity](ctx, d.router, p.RaftID, route.MethodActivities, agents)
		})
	}
	lists[len(peers)], _ = d.activitiesHere(ctx, agents)
	wg.Wait()
	return slices.Concat(lists...)
}

func (d *Dispatcher) activitiesHere(_ context.Context, agents []string) (list []Activity, _ error) {
	for _, agent := range agents {
		a := Activity{Agent: agent, Working: d.holds.Count(agent) > 0, Failing: d.scores.Progress(agent).Failed}
		if x, now := d.scores.Suspension(agent), d.router.NowMillis(); x != nil && x.TrialAt > now {
			a.Withheld, a.Backoff = x.Covered, x.Backoff(now, d.router.Cfg.Clock.Ahead.Load())
		}
		a.Exclusion = d.holds.ExclusionOf(agent, d.router.NowMillis())
		if a.Working || a.Backoff != "" || a.Exclusion != nil {
			list = append(list, a)
		}
	}
	return list, nil
}

// isBarred reports whether a suspension may keep an agent from tasks with a requirement.
func (d *Dispatcher) isBarred(agent string) bool {
	if !d.eligibility.HasRequirements() {
		return false
	}
	x := d.scores.Suspension(agent)
	return x != nil && len(x.Barred) > 0
}

// suspensionOf returns an agent's suspension with its current substitutes, or nil if none withholds any work.
func (d *Dispatcher) suspensionOf(s *agentSlot) *trust.Suspension {
	if !d.eligibility.HasRequirements() && !d.scores.Progress(s.agent).Failing {
		return nil
	}
	x := d.scores.Suspension(s.agent)
	if x == nil {
		return nil
	}
	if x.ReviewAt == 0 {
		d.router.Cfg.Logger.Warn("agent is suspended until a trial task succeeds", "layer", "L5", "agent", s.agent, "reason", x.Cause)
	}
	if x.ReviewAt <= d.router.NowMillis() {
		x.Substitutes = d.substitutesFor(s, x.Failed)
		d.scores.SetSubstitutes(s.agent, x.Substitutes)
	}
	if len(x.Covered) == 0 && !d.isBarred(s.agent) {
		return nil
	}
	return x
}

// leaseByStanding leases up to limit tasks, or a trial task if one is due. It returns no tasks when ctx ends or the
// agent's slot is closed.
func (d *Dispatcher) leaseByStanding(ctx context.Context, s *agentSlot, limit int) (leases []api.Lease) {
	for {
		d.tracker.Seen(s.agent)
		var again bool
		if x := d.suspensionOf(s); x != nil {
			leases, again = d.leaseSuspended(ctx, s, limit, x)
		} else {
			leases = d.leaseExcept(ctx, s, limit, nil)
			again = len(leases) == 0 && d.isBarred(s.agent)
		}
		if !again || ctx.Err() != nil || d.router.Closing() || s.gone() {
			return leases
		}
	}
}

// leaseSuspended waits for tasks until the suspension must be reviewed, in which case again is true.
func (d *Dispatcher) leaseSuspended(ctx context.Context, s *agentSlot, limit int, x *trust.Suspension) (leases []api.Lease, again bool) {
	ctx, cancel := context.WithTimeout(ctx, trust.ReviewInterval)
	defer cancel()
	trial := x.TrialAt <= d.router.NowMillis() && s.onTrial.CompareAndSwap(false, true)
	if trial {
		defer s.onTrial.Store(false)
		limit, x = 1, &trust.Suspension{}
	}
	leases = d.leaseExcept(ctx, s, limit, x)
	if trial && len(leases) > 0 {
		d.scores.StartTrial(s.agent)
	}
	return leases, len(leases) == 0 && ctx.Err() != nil
}

// without returns the capabilities that are not in withheld.
func without(caps, withheld []string) []string {
	if len(withheld) == 0 {
		return caps
	}
	return slices.DeleteFunc(slices.Clone(caps), func(c string) bool { return slices.Contains(withheld, c) })
}

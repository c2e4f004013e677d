package agents

import (
	"context"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/sched"
)

// A substitute for a failing agent is a healthy agent that serves the same fleets, has the same capability and demonstrably does
// better. A substitute either completed a task recently and does not keep failing, or it holds a task and its
// last attempt did not fail. Registration alone is not enough, so a queue never waits for an agent that takes
// no work. If all agents fail, none backs off.

// alternatives maps each other healthy agent to those capabilities of the failing agent s that it fully covers.
func (n *Agents) alternatives(s *agentSlot) map[string][]string {
	own, _ := n.scores.Progress(s.agent)
	failing := slices.DeleteFunc(slices.Clone(s.caps), func(pattern string) bool {
		return own.Length > 0 && !slices.ContainsFunc(own.Recent[:], func(c string) bool { return c != "" && sched.Matches([]string{pattern}, c) })
	})
	covers := map[string][]string{}
	n.Control.View(func(c *ledger.Control) {
		c.EachAgent(func(_ int, a *ledger.Agent) {
			if a.ID == s.agent || a.State != ledger.AgentHealthy || n.fleets.HomeOf(a).Pool() != s.home.Pool() {
				return
			}
			for _, pattern := range failing {
				if slices.ContainsFunc(a.Capabilities, func(k ledger.CapabilitySpec) bool { return sched.Matches([]string{k.Action + ":" + k.Target}, pattern) }) {
					covers[a.ID] = append(covers[a.ID], pattern)
				}
			}
		})
	})
	return covers
}

func (n *Agents) substitutesFor(s *agentSlot) (out directory.Substitutes) {
	covers := n.alternatives(s)
	accept := func(agent string) {
		_, completed := n.scores.Progress(agent)
		out.Covered = append(out.Covered, without(covers[agent], out.Covered)...)
		out.Example, out.Completed = agent, max(out.Completed, completed)
	}
	var quiet []string // agents that are not failing, but have no recent success
	for _, agent := range slices.Sorted(maps.Keys(covers)) {
		switch run, completed := n.scores.Progress(agent); {
		case run.Length < api.RestAfter && completed > n.NowMillis()-lease.MaxRetryWait:
			accept(agent)
		case run.Length == 0:
			quiet = append(quiet, agent)
		}
	}
	quiet = slices.DeleteFunc(quiet, func(agent string) bool { return len(without(covers[agent], out.Covered)) == 0 })
	for _, a := range n.Activities(n.Ctx, quiet) {
		if a.Working && !a.Failing {
			accept(a.Agent)
		}
	}
	return out
}

// Activities queries all nodes about the given agents. The result omits idle agents, and has nothing from
// nodes that time out or run an older release.
func (n *Agents) Activities(ctx context.Context, agents []string) []directory.Activity {
	if len(agents) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, directory.BackoffReview)
	defer cancel()
	peers := n.Others()
	lists := make([][]directory.Activity, len(peers)+1)
	var wg contain.Group
	for i, p := range peers {
		wg.Go(func() {
			lists[i], _ = route.CallPeer[[]string, []directory.Activity](ctx, n.Router, p.RaftID, route.MethodActivities, agents)
		})
	}
	lists[len(peers)], _ = n.activitiesHere(ctx, agents)
	wg.Wait()
	return slices.Concat(lists...)
}

func (n *Agents) activitiesHere(_ context.Context, agents []string) (list []directory.Activity, _ error) {
	for _, agent := range agents {
		a := n.tracker.Activity(agent)
		if a.Working = n.Holds.Count(agent) > 0; a.Working || a.Backoff != "" {
			list = append(list, a)
		}
	}
	return list, nil
}

// leaseWithBackoff leases up to limit tasks, excluding the capabilities that the agent is backing off from.
// It returns no tasks when ctx ends or the agent's slot is closed.
func (n *Agents) leaseWithBackoff(ctx context.Context, s *agentSlot, limit int) []api.Lease {
	for {
		b, failing := n.tracker.RecordLeaseCall(s.agent)
		if failing && b.ReviewAt <= n.NowMillis() {
			var started bool
			if b, started = n.tracker.Review(s.agent, n.substitutesFor(s)); started {
				n.Cfg.Logger.Warn("agent "+n.tracker.Explain(&b), "layer", "L5", "agent", s.agent)
			}
		}
		if len(b.Covered) == 0 {
			return n.leaseExcept(ctx, s, limit, nil)
		}
		if b.Until <= n.NowMillis() {
			leases := n.leaseExcept(ctx, s, 1, nil)
			if len(leases) > 0 {
				n.tracker.RecordTrial(s.agent)
			}
			return leases
		}
		untilReview, cancel := context.WithTimeout(ctx, directory.BackoffReview)
		room, withheld := limit, b.Covered
		if n.tracker.UseGrant(s.agent) {
			room, withheld = 1, nil
		}
		leases := n.leaseExcept(untilReview, s, room, withheld)
		cancel()
		if len(leases) > 0 || ctx.Err() != nil || n.Closing() || s.gone() {
			return leases
		}
	}
}

// without returns the capabilities that are not in withheld.
func without(caps, withheld []string) []string {
	if len(withheld) == 0 {
		return caps
	}
	return slices.DeleteFunc(slices.Clone(caps), func(c string) bool { return slices.Contains(withheld, c) })
}

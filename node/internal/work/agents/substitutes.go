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
	"github.com/quorate/quorate/sched"
)

// A substitute for a failing agent is a healthy agent that serves the same fleets, has the same capability and demonstrably does
// better. A substitute either completed a task recently and does not keep failing, or it holds a task and its
// last attempt did not fail. Registration alone is not enough, so a queue never waits for an agent that takes
// no work. If all agents fail, none backs off.

// substitutes lists the capabilities of a failing agent that other agents can take over.
type substitutes struct {
	covered   []string // the failing agent's capabilities that have a substitute
	example   string   // one of the substitutes
	completed int64    // when a substitute last completed a task, in ms
}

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

func (n *Agents) substitutesFor(s *agentSlot) (out substitutes) {
	covers := n.alternatives(s)
	accept := func(agent string) {
		_, completed := n.scores.Progress(agent)
		out.covered = append(out.covered, without(covers[agent], out.covered)...)
		out.example, out.completed = agent, max(out.completed, completed)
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
	quiet = slices.DeleteFunc(quiet, func(agent string) bool { return len(without(covers[agent], out.covered)) == 0 })
	for _, a := range n.Activities(n.Ctx, quiet) {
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
	Withheld []string `json:"withheld,omitempty"` // capabilities that the agent is backing off from
	Backoff  string   `json:"backoff,omitempty"`  // end time and reason of the backoff
}

// Activities queries all nodes about the given agents. The result omits idle agents, and has nothing from
// nodes that time out or run an older release.
func (n *Agents) Activities(ctx context.Context, agents []string) []Activity {
	if len(agents) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, backoffReview)
	defer cancel()
	peers := n.Others()
	lists := make([][]Activity, len(peers)+1)
	var wg contain.Group
	for i, p := range peers {
		wg.Go(func() {
			lists[i], _ = route.CallPeer[[]string, []Activity](ctx, n.Router, p.RaftID, route.MethodActivities, agents)
		})
	}
	lists[len(peers)], _ = n.activitiesHere(ctx, agents)
	wg.Wait()
	return slices.Concat(lists...)
}

func (n *Agents) activitiesHere(_ context.Context, agents []string) (list []Activity, _ error) {
	for _, agent := range agents {
		a := n.Tracker.activity(agent)
		if a.Working = n.Holds.Count(agent) > 0; a.Working || a.Backoff != "" {
			list = append(list, a)
		}
	}
	return list, nil
}

func (r *tracker) activity(agent string) Activity {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := Activity{Agent: agent, Failing: r.mu.backoffs[agent] != nil}
	if b := r.backoffOf(agent); b != nil && b.until > r.now() {
		a.Withheld, a.Backoff = b.covered, r.explain(b)
	}
	return a
}

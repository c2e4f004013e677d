package dispatch

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// stealCounts counts the steals that this node has committed as a shard leader since it started.
type stealCounts struct {
	laneHits, laneSteals atomic.Uint64

	mu struct {
		sync.Mutex
		nodes  map[[2]string]uint64 // steals by source and destination node
		agents map[string]*api.AgentSteals
	}
}

const (
	maxStealAgents   = 10_000 // agents beyond this number are not counted
	stealAgentsShown = 20
)

// stole counts one stolen task.
func (c *stealCounts) stole(q *lease.MoveRequest, name func(uint64) string) {
	nodes := [2]string{name(q.FromNode), name(q.Node)}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.nodes == nil {
		c.mu.nodes, c.mu.agents = map[[2]string]uint64{}, map[string]*api.AgentSteals{}
	}
	c.mu.nodes[nodes]++
	if a := c.agent(q.From); a != nil {
		a.StolenFrom++
	}
	if a := c.agent(q.To); a != nil {
		a.Stole++
	}
}

// tookFromLane counts one task that left a lane.
func (c *stealCounts) tookFromLane(byOwner bool) {
	if byOwner {
		c.laneHits.Add(1)
	} else {
		c.laneSteals.Add(1)
	}
}

func (c *stealCounts) agent(id string) *api.AgentSteals {
	a := c.mu.agents[id]
	if a == nil && len(c.mu.agents) < maxStealAgents {
		a = &api.AgentSteals{AgentID: id}
		c.mu.agents[id] = a
	}
	return a
}

// List returns the counts by node pair and for the agents with the most steals.
func (c *stealCounts) List() api.Steals {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := api.Steals{LaneHits: c.laneHits.Load(), LaneSteals: c.laneSteals.Load()}
	for k, v := range c.mu.nodes {
		s.Nodes = append(s.Nodes, api.NodeSteals{From: k[0], To: k[1], Tasks: v})
	}
	for _, a := range c.mu.agents {
		s.Agents = append(s.Agents, *a)
	}
	return sortSteals(s)
}

// AddSteals returns the sum of two nodes' steal counts.
func AddSteals(a, b api.Steals) api.Steals {
	s := api.Steals{LaneHits: a.LaneHits + b.LaneHits, LaneSteals: a.LaneSteals + b.LaneSteals}
	nodes, agents := map[[2]string]uint64{}, map[string]api.AgentSteals{}
	for _, x := range []api.Steals{a, b} {
		for _, p := range x.Nodes {
			nodes[[2]string{p.From, p.To}] += p.Tasks
		}
		for _, p := range x.Agents {
			sum := agents[p.AgentID]
			agents[p.AgentID] = api.AgentSteals{AgentID: p.AgentID, Stole: sum.Stole + p.Stole, StolenFrom: sum.StolenFrom + p.StolenFrom}
		}
	}
	for k, v := range nodes {
		s.Nodes = append(s.Nodes, api.NodeSteals{From: k[0], To: k[1], Tasks: v})
	}
	for _, v := range agents {
		s.Agents = append(s.Agents, v)
	}
	return sortSteals(s)
}

func sortSteals(s api.Steals) api.Steals {
	slices.SortFunc(s.Nodes, func(a, b api.NodeSteals) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) })
	slices.SortFunc(s.Agents, func(a, b api.AgentSteals) int {
		return cmp.Or(cmp.Compare(b.Stole+b.StolenFrom, a.Stole+a.StolenFrom), cmp.Compare(a.AgentID, b.AgentID))
	})
	if len(s.Agents) > stealAgentsShown {
		s.Agents = s.Agents[:stealAgentsShown]
	}
	return s
}

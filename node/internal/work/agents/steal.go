package agents

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// Work stealing. An agent with a session leases tasks ahead, so they can wait behind a slow one while
// another agent is idle. A steal moves such tasks from the first agent (the victim) to the idle one, which
// finds it through lifelines.go. Only the victim knows for certain whether it has started a task. Invariants:
//
//   - Only tasks that the victim returns are moved. It keeps them if it has started them or does not respond.
//   - Tasks leased over HTTP are never stolen, because reporting a start is optional there.
//   - A moved lease has a new epoch, so the victim cannot settle it.
//   - The idle agent receives a task only after the steal is committed.
//
// A steal has four steps:
//
//   - The idle agent's node sends a request to the victim's node (MethodStealUnstarted).
//   - That node picks a victim, recalls tasks, and sends the returned ones to their shard leaders
//     (MethodMove).
//   - Each leader moves the leases to a new epoch and commits a record of the steal.
//   - The idle agent's node records the leases and delivers them.
//
// If a response is lost, the new lease stays unconfirmed. The leader then queries the node and
// requeues the task (handback.go).

const recallWait = 500 * time.Millisecond // timeout for the victim's response

// stealUnstartedRequest asks a node for its agents' unstarted tasks.
type stealUnstartedRequest struct {
	Agent string   `json:"agent"`
	Node  uint64   `json:"node"`
	Caps  []string `json:"caps"`
	Max   int      `json:"max"`
	Load  float64  `json:"load"`
}

// victims returns the local agents that tasks can be recalled from, leaving out the given agent.
func (n *Agents) victims(except string) []lease.Victim {
	list := slices.DeleteFunc(n.Holds.Waiting(), func(v lease.Victim) bool { return v.Agent == except || n.Sessions.workOf(v.Agent) == nil })
	for i := range list {
		list[i].Load = n.loadOf(list[i].Agent, list[i].Held)
	}
	return list
}

// serveStealUnstarted recalls matching tasks from the most loaded local agent, and moves the returned ones to
// the requesting agent.
func (n *Agents) serveStealUnstarted(ctx context.Context, q stealUnstartedRequest) ([]lease.WireGrant, error) {
	if q.Max < 1 || q.Max > lease.MaxLeases || q.Agent == "" || !(q.Load >= 0 && q.Load <= 1) {
		return nil, problem.ErrShort
	}
	for list := n.victims(q.Agent); len(list) > 0; {
		i := pickVictim(list)
		v := list[i]
		list = slices.Delete(list, i, i+1)
		tasks := n.Holds.Recall(v.Agent, q.Caps, v.Share(q.Max), n.NowMillis())
		if len(tasks) == 0 {
			continue
		}
		o := n.recalls.place(tasks)
		if !n.Sessions.Recall(v.Agent, heldOf(tasks)) {
			n.recalls.end(o)
			continue
		}
		t := time.NewTimer(recallWait)
		defer t.Stop()
		select {
		case <-o.done:
		case <-t.C:
		case <-ctx.Done():
		case <-n.Ctx.Done():
		}
		got := n.recalls.end(o)
		if len(got) == 0 || ctx.Err() != nil {
			n.returnGrants(got)
			return nil, nil
		}
		return n.move(&q, &v, got), nil
	}
	return nil, nil
}

// move asks the shard leaders to transfer returned tasks to the requesting agent.
func (n *Agents) move(q *stealUnstartedRequest, v *lease.Victim, returned []lease.Grant) (out []lease.WireGrant) {
	byShard := map[uint32][]lease.WireGrant{}
	for _, g := range returned {
		byShard[g.ID.Shard()] = append(byShard[g.ID.Shard()], lease.WireGrant{ID: g.ID, Epoch: g.Epoch})
	}
	ctx, cancel := n.WithPeerTimeout(n.Ctx, route.AttemptTimeout)
	defer cancel()
	for shard, tasks := range byShard {
		got, err := route.OnLeader(ctx, n.Router, shard, route.MethodMove, lease.MoveRequest{From: v.Agent, FromNode: n.ID.RaftID, FromLoad: v.Load,
			To: q.Agent, Node: q.Node, ToLoad: q.Load, Caps: q.Caps, Tasks: tasks}, n.moveHere)
		if err != nil {
			n.Cfg.Logger.Debug("failed to move recalled tasks", "layer", "L5", "shard", shard, "count", len(tasks), "error", err)
			got = nil
		}
		out = append(out, got...)
		for _, g := range tasks { // harmless for a task that did move, because its epoch changed
			if !slices.ContainsFunc(got, func(x lease.WireGrant) bool { return x.ID == g.ID }) {
				n.returnGrants([]lease.Grant{{ID: g.ID, Epoch: g.Epoch}})
			}
		}
	}
	return out
}

// moveHere runs on the shard leader and handles the request sent by move. It responds only after the steal is
// committed.
func (n *Agents) moveHere(ctx context.Context, q lease.MoveRequest) ([]lease.WireGrant, error) {
	if len(q.Tasks) == 0 || len(q.Tasks) > lease.MaxLeases || q.From == "" || q.To == "" || q.From == q.To {
		return nil, problem.ErrShort
	}
	shard := q.Tasks[0].ID.Shard()
	d := n.LeaseTable(shard)
	if d == nil {
		return nil, problem.ErrNotLeader
	}
	now := n.NowMillis()
	n.screenSteal(&q)
	n.admitRecalled(d, &q)
	moved, cmds, ok := d.Move(&q, n.NodeName(q.Node), now)
	if !ok {
		return nil, problem.ErrNotLeader
	}
	if len(cmds) == 0 {
		return []lease.WireGrant{}, nil
	}
	out := make([]lease.WireGrant, 0, len(moved))
	for i, a := range n.DoLocal(ctx, shard, cmds) {
		g := &moved[i]
		switch {
		case a.Err == nil && a.Outcome.Code == ledger.OK:
			if g.Logged {
				g.Epoch = a.Outcome.Epoch
				d.MarkStolen(g.ID, g.Epoch, &q, now)
			}
			g.Theft = &lease.StealInfo{From: q.From, FromLoad: q.FromLoad, ToLoad: q.ToLoad}
			out = append(out, *g)
			n.Counts.stole(&q, n.NodeName)
		case !g.Logged:
			n.returnGrants([]lease.Grant{{ID: g.ID, Epoch: g.Epoch}})
		}
	}
	return out, nil
}

// stealFrom steals tasks from a node's agents for an idle agent, up to the capacity of its waiting lease
// call. It reports whether it got any.
func (n *Agents) stealFrom(s *agentSlot, victims uint64, call parkedCall) (some bool) {
	held := n.Holds.Count(s.agent)
	q := stealUnstartedRequest{Agent: s.agent, Node: n.ID.RaftID, Caps: call.caps, Max: min(call.maxTasks, lease.StealBatch), Load: n.loadOf(s.agent, held)}
	var got []lease.WireGrant
	var err error
	asked := n.NowMillis()
	if victims == n.ID.RaftID {
		got, err = n.serveStealUnstarted(n.Ctx, q)
	} else {
		got, err = route.CallPeer[stealUnstartedRequest, []lease.WireGrant](n.Ctx, n.Router, victims, route.MethodStealUnstarted, q)
	}
	if err != nil || len(got) == 0 {
		return false
	}
	waited := n.NowMillis() - asked
	if slices.ContainsFunc(got, func(g lease.WireGrant) bool { return g.LeaseMillis <= waited }) { // it may have expired in transit
		n.returnGrants(grantsOf(got))
		return false
	}
	n.pass(s, grantsOf(got))
	return true
}

// pass records leases and delivers them to a waiting agent. If the agent does not collect them within
// deliverWait, they are returned to their shards.
func (n *Agents) pass(s *agentSlot, got []lease.Grant) {
	leases := n.bodies(n.Ctx, s.agent, got)
	if len(leases) == 0 {
		return
	}
	taken := s.deliver(leases)
	for began := time.Now(); time.Since(began) < deliverWait && n.Ctx.Err() == nil; {
		select {
		case <-taken:
			return
		case <-time.After(deliverCheck):
		}
		if s.seeking.Load() == 0 { // its lease call has ended, usually with another task
			break
		}
	}
	n.returnLeases(s.agent, s.withdraw(taken))
}

// Delivered leases wait for deliverWait while the agent has a lease call, and otherwise for deliverCheck.
const (
	deliverWait  = time.Second
	deliverCheck = 20 * time.Millisecond
)

// returnLeases returns undelivered leases to their shards.
func (n *Agents) returnLeases(agent string, list []api.Lease) {
	var back []lease.Grant
	for i := range list {
		if id, err := n.tasks.ValidateClaim(list[i].TaskID, agent, list[i].Epoch); err == nil && n.Holds.Yield(id, agent, list[i].Epoch) {
			back = append(back, lease.Grant{ID: id, Epoch: list[i].Epoch})
		}
	}
	n.returnGrants(back)
}

func heldOf(list []lease.Grant) []api.Held {
	out := make([]api.Held, len(list))
	for i, g := range list {
		out[i] = api.Held{TaskID: g.ID.String(), Epoch: g.Epoch}
	}
	return out
}

func grantsOf(list []lease.WireGrant) []lease.Grant {
	out := make([]lease.Grant, len(list))
	for i, g := range list {
		out[i] = lease.Grant{ID: g.ID, Epoch: g.Epoch, LeaseMillis: g.LeaseMillis, Attempt: g.Attempt, Logged: g.Logged, HasSteps: g.HasSteps, Theft: g.Theft}
	}
	return out
}

// delivery is a batch of leases awaiting collection by an agent.
type delivery struct {
	leases []api.Lease
	taken  chan struct{}
}

// deliver queues leases for the agent's next lease call and wakes a waiting call. The returned
// channel is closed when they are collected.
func (s *agentSlot) deliver(list []api.Lease) <-chan struct{} {
	p := delivery{leases: list, taken: make(chan struct{})}
	s.mu.Lock()
	s.mu.parcels = append(s.mu.parcels, p)
	s.mu.Unlock()
	s.wake(1)
	return p.taken
}

// takeDelivery dequeues up to room leases of the oldest delivery. It must take the part that fits, because a lease
// call does not wait while there is a delivery.
func (s *agentSlot) takeDelivery(room int) []api.Lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.mu.parcels) == 0 {
		return nil
	}
	p := s.mu.parcels[0]
	if len(p.leases) > room {
		s.mu.parcels[0].leases = p.leases[room:]
		return p.leases[:room:room]
	}
	s.mu.parcels = s.mu.parcels[1:]
	close(p.taken)
	return p.leases
}

// withdraw removes and returns the part of a delivery that was not collected.
func (s *agentSlot) withdraw(taken <-chan struct{}) []api.Lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, p := range s.mu.parcels {
		if p.taken == taken {
			s.mu.parcels = slices.Delete(s.mu.parcels, i, i+1)
			return p.leases
		}
	}
	return nil
}

package dispatch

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
// requeues the task (agents/handback.go).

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
func (d *Dispatcher) victims(except string) []lease.Victim {
	list := slices.DeleteFunc(d.holds.Waiting(), func(v lease.Victim) bool { return v.Agent == except || d.sessions.Stream(v.Agent) == nil })
	for i := range list {
		list[i].Load = d.loadOf(list[i].Agent, list[i].Held)
	}
	return list
}

// serveStealUnstarted recalls matching tasks from the most loaded local agent, and moves the returned ones to
// the requesting agent.
func (d *Dispatcher) serveStealUnstarted(ctx context.Context, q stealUnstartedRequest) ([]lease.WireGrant, error) {
	if q.Max < 1 || q.Max > lease.MaxLeases || q.Agent == "" || !(q.Load >= 0 && q.Load <= 1) {
		return nil, problem.ErrShort
	}
	for list := d.victims(q.Agent); len(list) > 0; {
		i := pickVictim(list)
		v := list[i]
		list = slices.Delete(list, i, i+1)
		tasks := d.holds.Recall(v.Agent, q.Caps, v.Share(q.Max), d.router.NowMillis())
		if len(tasks) == 0 {
			continue
		}
		o := d.recalls.place(tasks)
		if !d.sessions.Recall(v.Agent, heldOf(tasks)) {
			d.recalls.end(o)
			continue
		}
		t := time.NewTimer(recallWait)
		defer t.Stop()
		select {
		case <-o.done:
		case <-t.C:
		case <-ctx.Done():
		case <-d.router.Ctx.Done():
		}
		got := d.recalls.end(o)
		if len(got) == 0 || ctx.Err() != nil {
			d.ReturnGrants(got)
			return nil, nil
		}
		return d.move(&q, &v, got), nil
	}
	return nil, nil
}

// move asks the shard leaders to transfer returned tasks to the requesting agent.
func (d *Dispatcher) move(q *stealUnstartedRequest, v *lease.Victim, returned []lease.Grant) (out []lease.WireGrant) {
	byShard := map[uint32][]lease.WireGrant{}
	for _, g := range returned {
		byShard[g.ID.Shard()] = append(byShard[g.ID.Shard()], lease.WireGrant{ID: g.ID, Epoch: g.Epoch})
	}
	ctx, cancel := d.router.WithPeerTimeout(d.router.Ctx, route.AttemptTimeout)
	defer cancel()
	for shard, tasks := range byShard {
		got, err := route.OnLeader(ctx, d.router, shard, route.MethodMove, lease.MoveRequest{From: v.Agent, FromNode: d.router.ID.RaftID, FromLoad: v.Load,
			To: q.Agent, Node: q.Node, ToLoad: q.Load, Caps: q.Caps, Tasks: tasks}, d.moveHere)
		if err != nil {
			d.router.Cfg.Logger.Debug("failed to move recalled tasks", "layer", "L5", "shard", shard, "count", len(tasks), "error", err)
			got = nil
		}
		out = append(out, got...)
		for _, g := range tasks { // harmless for a task that did move, because its epoch changed
			if !slices.ContainsFunc(got, func(x lease.WireGrant) bool { return x.ID == g.ID }) {
				d.ReturnGrants([]lease.Grant{{ID: g.ID, Epoch: g.Epoch}})
			}
		}
	}
	return out
}

// moveHere runs on the shard leader and handles the request sent by move. It responds only after the steal is
// committed.
func (d *Dispatcher) moveHere(ctx context.Context, q lease.MoveRequest) ([]lease.WireGrant, error) {
	if len(q.Tasks) == 0 || len(q.Tasks) > lease.MaxLeases || q.From == "" || q.To == "" || q.From == q.To {
		return nil, problem.ErrShort
	}
	shard := q.Tasks[0].ID.Shard()
	table := d.router.LeaseTable(shard)
	if table == nil {
		return nil, problem.ErrNotLeader
	}
	now := d.router.NowMillis()
	d.screenSteal(&q)
	d.admitRecalled(table, &q)
	moved, cmds, ok := table.Move(&q, d.router.NodeName(q.Node), now)
	if !ok {
		return nil, problem.ErrNotLeader
	}
	if len(cmds) == 0 {
		return []lease.WireGrant{}, nil
	}
	out := make([]lease.WireGrant, 0, len(moved))
	for i, a := range d.router.DoLocal(ctx, shard, cmds) {
		g := &moved[i]
		switch {
		case a.Err == nil && a.Outcome.Code == ledger.OK:
			if g.Logged {
				g.Epoch = a.Outcome.Epoch
				table.MarkStolen(g.ID, g.Epoch, &q, now)
			}
			g.Theft = &lease.StealInfo{From: q.From, FromLoad: q.FromLoad, ToLoad: q.ToLoad}
			out = append(out, *g)
			d.Counts.stole(&q, d.router.NodeName)
		case !g.Logged:
			d.ReturnGrants([]lease.Grant{{ID: g.ID, Epoch: g.Epoch}})
		}
	}
	return out, nil
}

// stealFrom steals tasks from a node's agents for an idle agent, up to the capacity of its waiting lease
// call. It reports whether it got any.
func (d *Dispatcher) stealFrom(s *agentSlot, victims uint64, call parkedCall) (some bool) {
	held := d.holds.Count(s.agent)
	q := stealUnstartedRequest{Agent: s.agent, Node: d.router.ID.RaftID, Caps: call.caps, Max: min(call.maxTasks, lease.StealBatch), Load: d.loadOf(s.agent, held)}
	var got []lease.WireGrant
	var err error
	asked := d.router.NowMillis()
	if victims == d.router.ID.RaftID {
		got, err = d.serveStealUnstarted(d.router.Ctx, q)
	} else {
		got, err = route.CallPeer[stealUnstartedRequest, []lease.WireGrant](d.router.Ctx, d.router, victims, route.MethodStealUnstarted, q)
	}
	if err != nil || len(got) == 0 {
		return false
	}
	waited := d.router.NowMillis() - asked
	if slices.ContainsFunc(got, func(g lease.WireGrant) bool { return g.LeaseMillis <= waited }) { // it may have expired in transit
		d.ReturnGrants(grantsOf(got))
		return false
	}
	grants := grantsOf(got)
	setTransit(grants, waited)
	d.pass(s, grants)
	return true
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
		out[i] = lease.Grant{ID: g.ID, Epoch: g.Epoch, LeaseMillis: g.LeaseMillis, Attempt: g.Attempt, Logged: g.Logged, HasSteps: g.HasSteps, Theft: g.Theft, Isolation: g.Isolation}
	}
	return out
}

package agents

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// endOrphans ends the leases that an agent's hello message has omitted. They expire as if the agent were lost. If it
// has resumed its session, it is the same process, so the leases that it did not get from this one were lost with a node.
func (w *work) endOrphans(orphans []lease.Orphan) {
	n := w.n
	byShard := map[uint32][]lease.Orphan{}
	for _, o := range orphans {
		if !n.selfDeclared(o.ID) {
			byShard[o.ID.Shard()] = append(byShard[o.ID.Shard()], o)
		}
	}
	for shard, list := range byShard {
		n.Cfg.Logger.Info("agent reconnected without some of its leases; ending them", "layer", "L5", "agent", w.agent, "shard", shard, "tasks", len(list))
		n.Background(func() { w.endOrphansIn(shard, list) })
	}
}

// endOrphansIn ends the orphans of one shard. On failure, they expire normally.
func (w *work) endOrphansIn(shard uint32, orphans []lease.Orphan) {
	n := w.n
	ctx, cancel := n.WithCallTimeout(n.Ctx)
	defer cancel()
	query := leasesQuery{leasesOfRequest: leasesOfRequest{shard, w.agent}}
	var expiries []ledger.Command
	for _, o := range orphans {
		if w.resumed && !o.Delivered {
			query.Unreceived = append(query.Unreceived, lease.WireGrant{ID: o.ID, Epoch: o.Epoch})
		}
		expiries = append(expiries, &task.Expire{ID: o.ID, Agent: w.agent, Epoch: o.Epoch, Reason: task.ReasonAgentLost})
	}
	if len(query.Unreceived) > 0 && n.FormatOf(spec.ControlShard) >= ledger.Format3 {
		remaining, err := route.QueryLeader(ctx, n.Router, shard, route.MethodLeasesOf, query, n.serveLeasesQuery)
		if err != nil || len(remaining) == 0 {
			return
		}
	}
	n.Do(ctx, shard, expiries) // the leader rejects those of returned leases
}

// selfDeclared reports whether a task is an action that its agent performs outside any session. Such actions
// are not listed in the hello message that opens a session.
func (n *Agents) selfDeclared(id ledger.TaskID) bool {
	m := n.TaskShard(id.Shard())
	if m == nil {
		return false
	}
	t, ok, err := m.Peek(id)
	return err == nil && ok && t.Txn != nil && t.Txn.Terms.Self
}

// orphanDelay is how long a session must last before the lease list in its hello message is used to end
// leases on other nodes. This filters out delayed duplicate hellos, whose connections end at once.
const orphanDelay = 2 * time.Second

// endRemoteOrphans ends the leases that the agent got through other nodes but did not list in its hello
// message. Without this, the tasks of a restarted agent would wait for their leases to expire.
func (w *work) endRemoteOrphans(listed []api.Held) {
	n := w.n
	if n.FormatOf(spec.ControlShard) < ledger.Format3 {
		return
	}
	var leases []lease.WireGrant
	for shard := uint32(1); shard < n.Shards(); shard++ {
		if n.Stalled(shard) {
			continue
		}
		list, _ := route.QueryLeader(n.Ctx, n.Router, shard, route.MethodLeasesOf, leasesOfRequest{shard, w.agent}, n.leasesOfHere) // on error, the leases expire normally
		leases = append(leases, list...)
	}
	held := make(map[api.Held]bool, len(listed))
	for _, h := range listed {
		held[h] = true
	}
	leases = slices.DeleteFunc(leases, func(l lease.WireGrant) bool { return held[api.Held{TaskID: l.ID.String(), Epoch: l.Epoch}] })
	if len(leases) == 0 {
		return
	}
	select {
	case <-time.After(orphanDelay):
	case <-n.Ctx.Done():
		return
	}
	if n.Sessions.of(w.agent) != w.session || w.conn.Silent() {
		return
	}
	var orphans []lease.Orphan
	for _, l := range leases {
		if !n.Holds.HasLease(l.ID, l.Epoch) {
			orphans = append(orphans, lease.Orphan{ID: l.ID, Epoch: l.Epoch})
		}
	}
	w.endOrphans(orphans)
}

type leasesOfRequest struct {
	Shard uint32 `json:"shard"`
	Agent string `json:"agent"`
}

// leasesQuery is the request of route.MethodLeasesOf. The leader first takes back the leases in Unreceived that need
// not use an attempt. Leaders of earlier releases ignore that field, so the expiries that follow end all of them.
type leasesQuery struct {
	leasesOfRequest
	Unreceived []lease.WireGrant `json:"unreceived,omitempty"`
}

func (n *Agents) serveLeasesQuery(ctx context.Context, q leasesQuery) ([]lease.WireGrant, error) {
	leases, err := n.leasesOfHere(ctx, q.leasesOfRequest)
	table := n.LeaseTable(q.Shard)
	if err != nil || table == nil || len(q.Unreceived) == 0 {
		return leases, err
	}
	for part := range slices.Chunk(table.ReturnUnreceived(q.Agent, q.Unreceived), route.MaxForwarded) {
		for _, result := range n.DoLocal(ctx, q.Shard, part) {
			if result.Err != nil && problem.From(result.Err).Retry != api.RetryNo { // otherwise the lease has ended already
				return nil, result.Err
			}
		}
	}
	return n.leasesOfHere(ctx, q.leasesOfRequest)
}

func (n *Agents) leasesOfHere(_ context.Context, q leasesOfRequest) ([]lease.WireGrant, error) {
	if d := n.LeaseTable(q.Shard); d != nil {
		if list, ok := d.LeasesOf(q.Agent); ok {
			return list, nil
		}
	}
	return nil, problem.ErrNotLeader
}

// Recall asks an agent to return unstarted tasks, and reports whether the agent has a work session. The agent
// responds with Return, or with Claim for tasks that it has started.
func (s *sessions) Recall(agent string, list []api.Held) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.mu.of[agent]
	if x == nil || x.stream == nil {
		return false
	}
	for _, h := range list {
		x.revoke(api.SessionEvent{Type: api.EventRecall, TaskID: h.TaskID, Epoch: h.Epoch})
	}
	return true
}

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

// endOrphans sends the expiries of orphaned leases to their shard leaders.
func (n *Agents) endOrphans(agent string, cmds []ledger.Command) {
	byShard := map[uint32][]ledger.Command{}
	for _, c := range cmds {
		if id := c.(*task.Expire).ID; !n.selfDeclared(id) {
			byShard[id.Shard()] = append(byShard[id.Shard()], c)
		}
	}
	for shard, list := range byShard {
		n.Cfg.Logger.Info("agent reconnected without some of its leases; expiring them", "layer", "L5", "agent", agent, "shard", shard, "tasks", len(list))
		n.Background(func() {
			ctx, cancel := n.WithCallTimeout(n.Ctx)
			defer cancel()
			n.Do(ctx, shard, list) // on failure, the leases expire normally
		})
	}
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
	var cmds []ledger.Command
	for _, l := range leases {
		if !n.Holds.HasLease(l.ID, l.Epoch) {
			cmds = append(cmds, &task.Expire{ID: l.ID, Agent: w.agent, Epoch: l.Epoch, Reason: task.ReasonAgentLost})
		}
	}
	n.endOrphans(w.agent, cmds)
}

type leasesOfRequest struct {
	Shard uint32 `json:"shard"`
	Agent string `json:"agent"`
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

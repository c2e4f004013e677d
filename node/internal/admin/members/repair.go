package members

import (
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/spec"
)

// DefaultRepairAfter is how long a node may be down before its replicas move. It is longer than a
// restart or an upgrade takes.
const DefaultRepairAfter = 5 * time.Minute

// moving reports whether a member is joining, draining or being removed.
func moving(m control.Member) bool {
	return m.State == control.MemberJoining || m.State == control.MemberDraining || m.State == control.MemberRemoving
}

// repairLostNodes moves the replicas of members that have been unreachable for Config.RepairAfter, if enough
// nodes remain. A member that comes back gets replicas again; see promoteJoined. A member in maintenance
// keeps its replicas.
func (n *Members) repairLostNodes(members []control.Member, views []shardView) {
	if n.Cfg.RepairAfter < 0 || n.FormatOf(spec.ControlShard) < ledger.Format2 {
		return
	}
	if n.admin.downSince == nil {
		n.admin.downSince = map[uint64]time.Time{}
	}
	now, here := n.Cfg.Now(), 0
	factor, _ := n.Replication()
	for _, m := range members {
		if m.State != control.MemberActive || n.reachable(m.RaftID, views) {
			delete(n.admin.downSince, m.RaftID)
		} else if n.admin.downSince[m.RaftID].IsZero() {
			n.admin.downSince[m.RaftID] = now
		}
		if m.State == control.MemberActive || m.State == control.MemberMaintenance {
			here++
		}
	}
	for _, m := range members {
		since := n.admin.downSince[m.RaftID]
		if since.IsZero() || now.Sub(since) < n.Cfg.RepairAfter || here <= factor {
			continue
		}
		a := n.DoLocal(n.Ctx, spec.ControlShard, []ledger.Command{&control.NodeState{RaftID: m.RaftID, State: control.MemberAway, By: "administrator"}})[0]
		n.Cfg.Logger.Warn("a node is unreachable; moving its replicas to other nodes", "layer", "L5", "node", m.NodeID, "since", since, "code", a.Outcome.Code.String(), "error", a.Err)
		here-- // nodes that failed together are marked in one pass, before any replica moves
	}
}

// reachable reports whether this node or any shard's leader can reach a member.
func (n *Members) reachable(id uint64, views []shardView) bool {
	return id == n.ID.RaftID || n.Peers.Up(id) ||
		slices.ContainsFunc(views, func(v shardView) bool { return v.Leader == id || slices.Contains(v.Active, id) })
}

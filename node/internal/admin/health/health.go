package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/raftstore"
)

// checkReplicas checks that replicas that applied the same log have the same state.
func checkReplicas(c *api.Cluster, add route.AddCheck) {
	var bad []string
	for _, s := range c.Shards {
		if len(s.Diverged) > 0 {
			bad = append(bad, fmt.Sprintf("%d (%s)", s.Shard, strings.Join(s.Diverged, ", ")))
		}
	}
	if len(bad) > 0 {
		add(route.LayerCoordination, "replicas", route.CheckFail, "a node that diverges from the majority stops and writes diverged.json to its data directory: keep that directory, and replace the node",
			"replicas diverged from the leader: shard %s", strings.Join(bad, "; "))
		return
	}
	add(route.LayerCoordination, "replicas", route.CheckOK, "", "no replica has diverged from its leader")
}

// checkDisks checks free disk space and log write latency.
func checkDisks(c *api.Cluster, add route.AddCheck) {
	var low, stalled []string
	for _, x := range c.Nodes {
		switch d := x.Disk; {
		case d == nil:
		case d.Low && d.BudgetBytes > 0 && d.UsedBytes > d.BudgetBytes*3/4:
			low = append(low, fmt.Sprintf("%s (%d MiB used of a %d MiB budget)", x.NodeID, d.UsedBytes>>20, d.BudgetBytes>>20))
		case d.Low:
			low = append(low, fmt.Sprintf("%s (%d MiB free, %d MiB reserved)", x.NodeID, d.FreeBytes>>20, d.ReserveBytes>>20))
		case d.Stalled:
			stalled = append(stalled, x.NodeID)
		}
	}
	switch {
	case len(low) > 0:
		add(route.LayerCoordination, "disks", route.CheckFail, "free up disk space, or let --disk-policy prune delete the oldest finished data: new tasks are rejected (disk_full) unless a majority of the nodes has space, and existing tasks continue while the headroom lasts; a node stops if its disk fills up completely",
			"almost full: %s", strings.Join(low, ", "))
	case len(stalled) > 0:
		add(route.LayerCoordination, "disks", route.CheckWarn, "check the storage device: the node leads no shards while its log writes are stalled", "log writes are stalled on %s", strings.Join(stalled, ", "))
	default:
		var used []string
		for _, x := range c.Nodes {
			if x.Disk != nil {
				p := &x.Disk.Parts
				used = append(used, fmt.Sprintf("%s %d MiB (log %d, state %d, journals %d, hashes and index %d, archive %d)", x.NodeID, p.Total>>20, p.Log>>20, p.State>>20, p.Journal>>20, (p.Hashes+p.Index)>>20, p.Archive>>20))
			}
		}
		add(route.LayerCoordination, "disks", route.CheckOK, "", "every reachable node has free space and no stalled writes; in use: %s", strings.Join(used, "; "))
	}
}

func (n *Health) diskStatus() api.DiskStatus {
	h := n.Store.DiskHealth()
	return api.DiskStatus{FreeBytes: h.FreeBytes, ReserveBytes: h.ReserveBytes, UsedBytes: h.UsedBytes, BudgetBytes: h.BudgetBytes, Low: h.Low, Stalled: h.Stalled, Parts: n.diskParts()}
}

// growAtPercent is the use of the memory budget at which the doctor advises adding nodes.
const growAtPercent = 70

// checkCapacity advises growth while it still helps: a backlog stays on its nodes.
func (n *Health) checkCapacity(add route.AddCheck) {
	if budget := n.Cfg.TaskMemoryBytes; budget != 0 && n.LiveBytes() >= budget/100*growAtPercent {
		add(route.LayerCoordination, "capacity", route.CheckWarn, "add workers, raise the budget, or add nodes with quorate node add ID before it is used up: new shards take only new tasks",
			"live tasks use %d%% of this node's memory budget", n.LiveBytes()*100/budget)
	}
}

// checkPlacement checks that every shard has enough replicas on live nodes.
func (n *Health) checkPlacement(c *api.Cluster, add route.AddCheck) {
	alive := map[string]bool{}
	waiting := 0
	for _, x := range c.Nodes {
		alive[x.NodeID] = x.State == "alive"
		if x.Role == "joining" || x.Role == "draining" || x.Role == "removing" {
			waiting++
		}
	}
	var thin, moving, doubtful []string
	for _, s := range n.Store.Status() {
		if s.Doubtful {
			doubtful = append(doubtful, ShardName(s.Shard))
		}
	}
	for _, s := range c.Shards {
		live := 0
		for _, v := range s.Voters {
			if alive[v] {
				live++
			}
		}
		if s.Moving {
			moving = append(moving, ShardName(s.Shard))
		}
		if live < c.Replication.Factor && (live < len(s.Voters) || len(s.Placed) < c.Replication.Factor) { // otherwise replicas are being added
			thin = append(thin, fmt.Sprintf("%d (%d of %d)", s.Shard, live, c.Replication.Factor))
		}
	}
	invites := 0
	n.Control.View(func(ctl *control.Control) { invites = len(ctl.Invites()) })
	switch {
	case len(doubtful) > 0:
		add(route.LayerCoordination, "placement", route.CheckFail, raftstore.DoubtHint, "this node lost log entries that it had acknowledged: shard %s", strings.Join(doubtful, ", "))
	case len(n.ID.Voters) == 1 && len(c.Nodes) == 1:
		add(route.LayerCoordination, "placement", route.CheckWarn, "run quorate node add --node-id ID, then start that node with --join; three nodes survive the loss of one", "one node: nothing is replicated")
	case len(thin) > 0 && len(c.Nodes) < c.Replication.Factor && !slices.ContainsFunc(c.Nodes, func(x api.NodeStatus) bool { return !alive[x.NodeID] }):
		add(route.LayerCoordination, "placement", route.CheckWarn, "add nodes with quorate node add ID, then start them with --join",
			"under-replicated: %d replicas per shard need as many nodes, but the cluster has %d", c.Replication.Factor, len(c.Nodes))
	case len(thin) > 0:
		add(route.LayerCoordination, "placement", route.CheckWarn, "restart the missing node; if it is permanently lost, run quorate node remove ID, then quorate node add --node-id NEW", "under-replicated: shard %s", strings.Join(thin, ", "))
	case len(moving) > 0 || waiting > 0:
		add(route.LayerCoordination, "placement", route.CheckOK, "", "replicas are moving: shard %s; %d nodes are joining or leaving", strings.Join(moving, ", "), waiting)
	case invites > 0:
		add(route.LayerCoordination, "placement", route.CheckOK, "", "every shard has its %d replicas in place; %d admitted nodes have not joined yet", c.Replication.Factor, invites)
	default:
		add(route.LayerCoordination, "placement", route.CheckOK, "", "every shard has its %d replicas in place", c.Replication.Factor)
	}
}

// checkMemory checks this node's memory budget for live tasks.
func (n *Health) checkMemory(add route.AddCheck) {
	live, budget := n.LiveBytes()>>20, n.Cfg.TaskMemoryBytes>>20
	switch {
	case budget == 0:
		add(route.LayerCoordination, "memory", route.CheckOK, "", "live tasks use about %d MiB on this node; no budget is set", live)
	case n.MemoryFull():
		add(route.LayerCoordination, "memory", route.CheckFail, "wait for tasks to finish, cancel some, or raise the budget: new tasks are rejected (memory_full) unless a majority of the nodes has memory left",
			"live tasks use about %d MiB on this node, which exhausts the budget", live)
	default:
		add(route.LayerCoordination, "memory", route.CheckOK, "", "live tasks use about %d of %d MiB on this node", live, budget)
	}
}

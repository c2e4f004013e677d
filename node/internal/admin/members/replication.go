package members

import (
	"context"
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

var _ = ops.Manage(Ops, ops.Kind[api.Replication]{
	Name: "replication", Order: ops.OrderFirst, Put: "set_replication",
	List: ops.Stored(func(n *Members, _ context.Context) (list []api.Replication, _ error) {
		if factor, set := n.Replication(); set {
			list = append(list, api.Replication{Factor: factor})
		}
		return list, nil
	}),
})

// Replication returns the replication factor, and whether it was set explicitly.
func (n *Members) Replication() (factor int, set bool) {
	n.Control.View(func(c *control.Control) { factor, set = c.Replication() })
	return factor, set
}

// SetReplication records a new replication factor. The administrator then adds or removes replicas.
func (n *Members) SetReplication(ctx context.Context, in api.Replication) (api.Replication, error) {
	if in.Factor != control.ReplicationFactor && in.Factor != control.MaxReplicationFactor {
		return in, problem.InvalidReplicationFactor.Errorf("replication factor %d is not supported", in.Factor)
	}
	by := api.CallerOf(ctx).Name
	if e := spec.CheckBy(by); e != nil {
		return in, e
	}
	if err := n.RequireFormat(ctx, ledger.Format3, "the replication factor"); err != nil {
		return in, err
	}
	if err := n.AwaitControl(ctx); err != nil {
		return in, err
	}
	// Placement is deterministic and cannot know which nodes are up, so it might keep the replicas that are down.
	if factor, _ := n.Replication(); in.Factor < factor {
		if down := n.downHolders(); len(down) > 0 {
			return in, problem.ReplicasDown.Errorf("cannot lower the replication factor while these nodes are unreachable: %s", strings.Join(down, ", "))
		}
	}
	if err := n.CommitControl(ctx, &control.ReplicationSet{Factor: uint8(in.Factor), By: by}, problem.RefusedChange); err != nil {
		return in, err
	}
	n.Propagate(ctx) // every node's status shows the change
	return in, nil
}

// downHolders returns the unreachable members on which replicas can be placed.
func (n *Members) downHolders() (names []string) {
	for _, x := range n.Others() {
		var m control.Member
		n.Control.View(func(c *control.Control) { m, _ = c.Member(x.RaftID) })
		if (m.State == control.MemberActive || m.State == control.MemberMaintenance) && !n.Peers.Up(x.RaftID) {
			names = append(names, x.NodeID)
		}
	}
	return names
}

// forecast returns the replicas that a node will get once it is admitted.
func (n *Members) forecast(nodeID string) *api.NodeForecast {
	f := &api.NodeForecast{OfTaskShards: int(n.Growth().Planned().TaskShards())}
	invited := 1
	n.Control.View(func(c *control.Control) {
		for _, v := range c.Invites() {
			if v.NodeID != nodeID {
				invited++
			}
		}
		f.Factor, _ = c.Replication()
		f.TaskShards, f.ControlVoter = c.Forecast(nodeID)
		if target, after := n.growthTarget(c, countFunc(c.Members(), stays)+invited); target != 0 {
			f.Growth = &api.GrowthForecast{OfTaskShards: int(target), AfterSeconds: after.Seconds()}
			f.Growth.TaskShards, _ = c.ForecastGrown(nodeID, target)
		}
	})
	switch {
	case len(n.Others()) == 0 && invited <= 1:
		f.Hint = "warning: a cluster of two nodes stops if either fails, so add a third node too"
	case f.Growth != nil:
		f.Hint = fmt.Sprintf("growth cannot be undone; if the nodes are only for `quorate cluster replication 5`, prevent it with `quorate cluster growth --max-shards %d`", f.OfTaskShards)
	case f.TaskShards > 0:
	case f.Factor < control.MaxReplicationFactor:
		f.Hint = "with five nodes, run `quorate cluster replication 5` to put each shard on five of them and survive two failures"
	default:
		f.Hint = fmt.Sprintf("the node is a spare: it gets the replicas of a node that is drained or stays down. To spread tasks over more than %d nodes, add more nodes and check the maximum with `quorate cluster growth`", f.Factor*f.OfTaskShards)
	}
	return f
}

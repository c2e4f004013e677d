package members

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// The control shard's leader adds task shards while the cluster serves requests; ledger/shard/generations.go explains
// how keys stay unique. Every step is idempotent, so a new leader continues from the last recorded one. Invariants:
//
//   - A shard is announced only after it has had a leader, so a shard that cannot form fails no request.
//   - No task enters a new shard until every member has the announcement in a state checkpoint. No node then rejects
//     a new task ID or skips a shard in a list, erasure or quota, not even after a restart.
//   - A generation begins only after all shards have the fence of the previous one.

// growthInterval is the pause between two steps, or two attempts at one.
const growthInterval = 500 * time.Millisecond

// startGrowth begins or continues a growth. It runs beside the administrator, which may wait for a leaderless shard.
func (n *Members) startGrowth() {
	if n.nextGrowthStep() == nil || !n.growing.CompareAndSwap(false, true) {
		return
	}
	n.Background(func() {
		defer n.growing.Store(false)
		logged := ""
		for c := n.nextGrowthStep(); c != nil && n.Ctx.Err() == nil; c = n.nextGrowthStep() {
			if err := n.takeGrowthStep(c); err == nil {
				n.Cfg.Logger.Info(n.GrowthStatus().Describe(), "layer", "L5")
			} else if err.Error() != logged {
				logged = err.Error()
				n.Cfg.Logger.Info("adding task shards is delayed; will retry", "layer", "L5", "error", err)
			}
			route.Sleep(n.Ctx, growthInterval)
		}
	})
}

// nextGrowthStep returns the step that this node should take now, or nil.
func (n *Members) nextGrowthStep() *control.Grow {
	if leader, _ := n.Leaders.Of(spec.ControlShard); leader != n.ID.RaftID {
		return nil
	}
	if g := n.Growth(); g.InProgress() {
		return &control.Grow{TaskShards: g.Target, Step: g.Step + 1}
	}
	s := n.GrowthStatus()
	if s.Stage != api.GrowthWaiting || len(s.WaitsFor) > 0 || n.LedgerMillis() < s.NotBefore.UnixMilli() {
		return nil
	}
	return &control.Grow{TaskShards: uint32(s.Target), Step: control.GrowthPlace}
}

// takeGrowthStep establishes what a step states, and then records it.
func (n *Members) takeGrowthStep(c *control.Grow) (err error) {
	switch g := n.Growth(); {
	case c.Step == control.GrowthPlace:
	case g.Target != c.TaskShards || g.Step+1 != c.Step:
		err = problem.ErrNotLeader // another leader has taken the step
	case c.Step == control.GrowthAnnounce:
		err = n.createShards(g)
	default:
		err = n.fenceShards(g.Generations)
	}
	if err != nil {
		return err
	}
	return n.CommitControl(n.Ctx, c, problem.RefusedChange)
}

// createShards bootstraps the new raft groups, and gives each the fence with its parent's doubts.
func (n *Members) createShards(g *control.Growth) (err error) {
	old := g.Generations.TaskShards()
	for shard := old + 1; shard <= g.Target; shard++ {
		err = cmp.Or(n.createFounders(shard, g.Founders[shard]), err)
	}
	for shard := old + 1; shard <= g.Target && err == nil; shard++ {
		parent := 1 + (shard-1)%old
		var f task.Fence
		f, err = route.QueryLeader(n.Ctx, n.Router, parent, route.MethodFence, parent, n.fenceHere)
		if err == nil {
			f.Generations = g.Planned()
			err = n.commitFence(shard, &f)
		}
	}
	return err
}

// createFounders creates a replica on each founder that the group has not removed. The administrator would not, because
// a founder counts as a voter from the start.
func (n *Members) createFounders(shard uint32, founders []uint64) (err error) {
	voters := founders
	if leader, _ := n.Leaders.Of(shard); leader != 0 {
		v, err := n.ViewShard(shard)
		if err != nil {
			return err
		}
		voters = v.Voters
	}
	for _, id := range founders {
		if !slices.Contains(voters, id) {
			continue
		}
		if _, failed := onNode(n.Ctx, n, id, route.MethodCreate, shard, n.createHere); failed != nil {
			err = fmt.Errorf("creating shard %d on %s: %w", shard, n.NodeName(id), failed)
		}
	}
	return err
}

// fenceShards fences the old shards once every member knows of the new ones.
func (n *Members) fenceShards(g ledger.Generations) error {
	for _, x := range n.Members() {
		if _, err := onNode(n.Ctx, n, x.RaftID, route.MethodSaveShards, 1+g.TaskShards(), n.saveShardsHere); err != nil {
			return fmt.Errorf("announcing the new shards to %s: %w", x.NodeID, err)
		}
	}
	for shard := uint32(1); shard <= g[len(g)-2]; shard++ {
		if err := n.commitFence(shard, &task.Fence{Generations: g}); err != nil {
			return err
		}
	}
	return nil
}

func (n *Members) commitFence(shard uint32, f *task.Fence) error {
	for _, c := range f.InFormat(n.FormatOf(spec.ControlShard)) {
		if _, err := n.Commit(n.Ctx, shard, c, problem.RefusedChange); err != nil {
			return fmt.Errorf("fencing shard %d: %w", shard, err)
		}
	}
	return nil
}

func (n *Members) fenceHere(ctx context.Context, shard uint32) (f task.Fence, _ error) {
	m, err := n.CurrentShard(ctx, shard)
	if err == nil {
		m.View(func(t *task.Tasks) { f = t.Fence() })
	}
	return f, err
}

// saveShardsHere returns once this node's checkpoint of the control shard has at least a number of shards.
func (n *Members) saveShardsHere(ctx context.Context, shards uint32) (struct{}, error) {
	if n.savedShards.Load() >= shards {
		return struct{}{}, nil
	}
	ctx, cancel := n.WithCallTimeout(ctx)
	defer cancel()
	head, err := n.CurrentCutoff(ctx, []uint32{spec.ControlShard})
	if err == nil {
		err = n.Store.WaitApplied(ctx, spec.ControlShard, head[spec.ControlShard])
	}
	if err == nil {
		err = n.Store.CheckpointAt(ctx, spec.ControlShard, head[spec.ControlShard])
	}
	if err == nil {
		n.savedShards.Store(shards)
	}
	return struct{}{}, err
}

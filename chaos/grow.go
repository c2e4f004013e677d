package chaos

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/chaos/internal/workload"
	"github.com/quorate/quorate/node/api"
)

const (
	// maxGrowShards is the most task shards with which six nodes grow at once.
	maxGrowShards = 4
	growPoll      = 50 * time.Millisecond // shorter than a stage
	grownFor      = 5 * time.Second       // how long the load runs on six nodes
)

// growAndShrink adds three nodes, waits until the cluster has added shards, and removes three nodes. At each stage, it
// kills the leaders of the control shard and of an old task shard.
func (n *nemesis) growAndShrink(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*recoveryWait)
	defer cancel()
	n.progress.Printf("grow to six nodes")
	added, err := n.addNodes(ctx, 3)
	if err != nil {
		return err
	}
	leaving := []string{n.ids[2], added[1], added[2]}
	n.replace(2, added[0]) // clients now send their keys through old and new nodes
	for last := "none"; last != ""; {
		if !pause(ctx, growPoll) {
			return fmt.Errorf("the growth did not leave the stage %s: %w", last, ctx.Err())
		}
		v, err := n.admin.Cluster(ctx)
		if err != nil || v.Growth == nil || v.Growth.Stage == last || v.Growth.Stage == "" && v.Growth.TaskShards <= maxGrowShards {
			continue
		}
		last = v.Growth.Stage
		n.progress.Printf("%s", v.Growth.Describe())
		if err := n.killLeaders(ctx, v, ""); err != nil {
			return err
		}
	}
	pause(ctx, grownFor)
	if err := n.checkComplete(ctx); err != nil {
		return err
	}
	for _, id := range leaving {
		n.progress.Printf("remove %s", id)
		err := n.removeMember(ctx, id, func() error {
			v, err := n.admin.Cluster(ctx)
			return cmp.Or(err, n.killLeaders(ctx, v, id))
		})
		if err != nil {
			return err
		}
	}
	n.done["grow"]++
	return n.awaitReady(ctx)
}

// killLeaders kills and restarts the leaders of the control shard and the first task shard, except one node.
func (n *nemesis) killLeaders(ctx context.Context, v api.Cluster, except string) error {
	var victims []string
	for _, s := range v.Shards {
		if s.Shard <= 1 && s.Leader != "" && s.Leader != except && !slices.Contains(victims, s.Leader) {
			victims = append(victims, s.Leader)
		}
	}
	n.progress.Printf("kill  %s", strings.Join(victims, ", "))
	n.done[string(killLeader)] += len(victims)
	return n.restart(ctx, fault{kind: killLeader, down: time.Second}, victims)
}

// checkComplete checks that the nodes list and stream every acknowledged task, although none holds every shard.
func (n *nemesis) checkComplete(ctx context.Context) error {
	acked := map[string]bool{}
	n.h.mu.Lock()
	for _, s := range n.h.Submissions {
		if s.Answer == Acked {
			acked[s.TaskID] = true
		}
	}
	n.h.mu.Unlock()
	for i, c := range n.nodes {
		unlisted := maps.Clone(acked)
		err := workload.Await(ctx, recoveryWait, func(ctx context.Context) error { // an election can fail a read
			tasks, err := c.Tasks(ctx)
			for _, t := range tasks {
				delete(unlisted, t.TaskID)
			}
			return err
		})
		if err != nil {
			return err
		}
		if len(unlisted) > 0 {
			n.log.Report(oracle.RuleOperation, "grow: %s does not list %d of %d tasks", n.ids[i], len(unlisted), len(acked))
		}
	}
	stream, cancel := context.WithTimeout(ctx, recoveryWait)
	defer cancel()
	err := n.admin.Events(stream, "start", func(e api.Event) error {
		delete(acked, e.Record.TaskID)
		if len(acked) == 0 {
			cancel()
		}
		return nil
	})
	if len(acked) > 0 {
		n.log.Report(oracle.RuleOperation, "grow: the event stream omits %d tasks: %v", len(acked), err)
	}
	return nil
}

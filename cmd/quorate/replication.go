package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type replicationCmd struct {
	apiFlags `embed:""`
	Factor   *int          `arg:"" optional:"" help:"Replicas per shard: 3 survives one node failure, 5 survives two. Omit it to show the current setting."`
	Wait     time.Duration `help:"Wait up to this long until every shard has its replicas." placeholder:"DURATION"`
	JSON     bool          `name:"json" help:"Print JSON."`
}

// Help returns the details that --help prints.
func (*replicationCmd) Help() string {
	return `The change runs online, one replica at a time in each shard, and continues
after a node failure. "quorate status" and "quorate doctor" show its progress,
and how many failures the cluster survives right now.

The setting is replicated, audited as replication_set and included in backups.
"quorate apply" can set it too.

Raising it requires five full members. Lowering it requires that all members
are reachable. A cluster with fewer nodes than the factor, after a removal or
a restore, has one replica per node, and "quorate doctor" warns.

The control shard has five voters in any cluster of five or more nodes, or
three if five would give one zone a majority. Every other node holds a
non-voting copy.`
}

// replicationPoll is the polling interval of --wait.
const replicationPoll = 500 * time.Millisecond

// Run sets the replication factor if one is given, and prints the state of replication.
func (c *replicationCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if c.Factor != nil {
		if _, err := cl.SetReplication(ctx, api.Replication{Factor: *c.Factor}); err != nil {
			return err
		}
	}
	if c.Wait > 0 {
		defer explainWait(ctx, "every shard to have its replicas")()
	}
	for deadline := time.Now().Add(c.Wait); ; {
		v, err := cl.Cluster(ctx)
		if err != nil {
			return err
		}
		r := v.Replication
		if r == nil {
			return errors.New("the node does not report a replication factor: its cluster has not formed yet, or it runs an earlier release")
		}
		switch done := c.Wait == 0 || r.MovingShards == 0 && r.Factor == valueOr(c.Factor, r.Factor); {
		case done && c.JSON:
			return printJSON(con.out, r)
		case done:
			return say(con.out, "%s\n", r.Describe(len(v.Shards)))
		case time.Now().After(deadline):
			return api.Errorf(504, 5, "still_under_way", api.RetryLater, "%d of %d shards are still moving after %v", r.MovingShards, len(v.Shards), c.Wait).
				WithHint("the change continues in the background; check it with `quorate status`")
		}
		if !ctxtime.Sleep(ctx, replicationPoll) {
			return ctx.Err()
		}
	}
}

// printForecast prints the replicas that a new node will hold.
func printForecast(con console, nodeID string, f *api.NodeForecast) {
	if f == nil { // an earlier release
		return
	}
	tasks, control := fmt.Sprintf("%d of %d task shards", f.TaskShards, f.OfTaskShards), "a non-voting copy"
	if f.TaskShards == 0 {
		tasks = "no task shard"
	}
	if f.ControlVoter {
		control = "a voting replica"
	}
	say(con.out, "%s will hold %s and %s of the control shard (replication factor %d)\n", nodeID, tasks, control, f.Factor)
	if g := f.Growth; g != nil {
		say(con.out, "once the members have been stable for %v, the cluster grows from %d to %d task shards, and %s holds %d of them\n",
			time.Duration(g.AfterSeconds)*time.Second, f.OfTaskShards, g.OfTaskShards, nodeID, g.TaskShards)
	}
	if f.Hint != "" {
		say(con.out, "  → %s\n", f.Hint)
	}
}

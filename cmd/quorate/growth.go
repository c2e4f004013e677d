package main

import (
	"context"
	"errors"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type growthCmd struct {
	apiFlags  `embed:""`
	MaxShards *int `placeholder:"N" help:"Do not grow beyond this many task shards. Omit it to show the current setting."`
	JSON      bool `name:"json" help:"Print JSON."`
}

// Help returns the details that --help prints.
func (*growthCmd) Help() string {
	return `Growth depends on the number of members beyond the largest of: task shards,
replication factor and founding nodes. With none, it never starts. With one,
it starts after an hour without a change, so finish replacing a node within
that time. With two or more, it starts after 15 s. To prevent growth, set
--max-shards to the current number.

Task IDs, idempotency keys, children, webhooks, event IDs and audit
checkpoints stay valid. The audit log has growth and fence records.

Growth needs a finished upgrade and every member. If one is down, the old
shards keep serving, and "quorate doctor" names the node to start or remove.

A backup that overlaps growth starts again. One to standard output fails
instead.`
}

// Run sets the maximum if one is given, and prints the state of growth.
func (c *growthCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if c.MaxShards != nil {
		if _, err := cl.SetGrowth(ctx, api.Growth{MaxTaskShards: *c.MaxShards}); err != nil {
			return err
		}
	}
	switch v, err := cl.Cluster(ctx); {
	case err != nil:
		return err
	case v.Growth == nil:
		return errors.New("the node does not report growth: its cluster has not formed yet, or it runs an earlier release")
	case c.JSON:
		return printJSON(con.out, v.Growth)
	default:
		return say(con.out, "%s\n", v.Growth.Describe())
	}
}

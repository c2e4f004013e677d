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

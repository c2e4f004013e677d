package main

import (
	"context"
	"errors"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type clusterFormatCmd struct {
	apiFlags `embed:""`
	Release  bool `env:"-" help:"End the hold of --hold-format and adopt the newest format. Older releases can then no longer open the data."`
	JSON     bool `name:"json" help:"Print JSON."`
}

// Help returns the details that --help prints.
func (*clusterFormatCmd) Help() string {
	return `One node's --hold-format holds the whole cluster. If you keep the setting, it
also holds the next upgrade. "quorate status", "quorate doctor" and the metric
quorate_l5_ledger_format show the format. Format 1 cannot be held.`
}

// Run prints the ledger format, after releasing its hold if requested.
func (c *clusterFormatCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	f, err := c.status(ctx, cl)
	if err != nil || c.JSON {
		return asJSON(con, f, err)
	}
	return say(con.out, "%s\n", f.Describe())
}

func (c *clusterFormatCmd) status(ctx context.Context, cl *client.Client) (*api.FormatStatus, error) {
	if c.Release {
		f, err := cl.ReleaseFormat(ctx)
		if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "no_such_resource" {
			err = e.WithHint("this node runs an earlier release; upgrade every node first")
		}
		return &f, err
	}
	v, err := cl.Cluster(ctx)
	if err == nil && v.Format == nil {
		err = errors.New("the node does not report a ledger format: its cluster has not formed yet, or it runs an earlier release")
	}
	return v.Format, err
}

package main

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type agentAutonomyCmd struct {
	apiFlags `embed:""`
	Fleet    string `default:"*" help:"Fleet to show or change; * is the default for all fleets."`
	Tier     string `help:"Minimum trust tier for unapproved tasks: learning, reliable or trusted. Agents below it receive only approved tasks."`
	Remove   bool   `help:"Remove the fleet's setting, so that the default applies."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

// Run shows or sets the trust tier that a fleet requires for unapproved tasks.
func (c *agentAutonomyCmd) Run(ctx context.Context, con console, cl *client.Client) (err error) {
	switch {
	case c.Remove:
		err = cl.RemoveAutonomy(ctx, c.Fleet)
	case c.Tier != "":
		_, err = cl.SetAutonomy(ctx, api.Autonomy{FleetID: c.Fleet, Tier: c.Tier})
	}
	if err != nil {
		return err
	}
	v, err := cl.Autonomy(ctx, c.Fleet)
	switch {
	case err != nil || c.JSON:
		return asJSON(con, v, err)
	case v.Tier == "":
		return say(con.out, "fleet %s: any agent can receive any task\n", c.Fleet)
	}
	return say(con.out, "fleet %s: agents below tier %s receive only approved tasks\n", c.Fleet, v.Tier)
}

package main

import (
	"context"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type agentLeadersCmd struct {
	apiFlags `embed:""`
	Fleet    string `help:"Filter by fleet."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

// Run lists the leaders of fleets.
func (c *agentLeadersCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	list, err := cl.FleetLeaders(ctx, c.Fleet)
	if err != nil || c.JSON {
		return asJSON(con, list, err)
	}
	return printList(con.out, "FLEET LEADER TERM SINCE CANDIDATES", list.Leaders, func(l api.FleetLeader) []string {
		return []string{l.FleetID, dash(l.LeaderID), strconv.FormatUint(l.Term, 10), ago(l.Since), dash(strings.Join(l.Candidates, " "))}
	})
}

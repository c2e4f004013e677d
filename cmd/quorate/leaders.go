package main

import (
	"context"
	"strconv"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type agentLeadersCmd struct {
	apiFlags `embed:""`
	Fleet    string `help:"Filter by fleet."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

// Run lists the leaders of fleets.
func (c *agentLeadersCmd) Run(ctx context.Context, con console) error {
	list, err := withClient(c.apiFlags, func(cl *client.Client) (api.FleetLeaders, error) { return cl.FleetLeaders(ctx, c.Fleet) })
	if err != nil || c.JSON {
		return asJSON(con, list, err)
	}
	var rows [][]string
	for _, l := range list.Leaders {
		rows = append(rows, []string{display.EscapeLine(l.FleetID), dash(display.EscapeLine(l.LeaderID)), strconv.FormatUint(l.Term, 10), ago(l.Since), dash(display.EscapeLine(strings.Join(l.Candidates, " ")))})
	}
	table(con.out, "FLEET LEADER TERM SINCE CANDIDATES", rows)
	return nil
}

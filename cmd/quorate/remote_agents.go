package main

import (
	"context"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type agentAddCmd struct {
	apiFlags `embed:""`
	A2A      string   `name:"a2a" required:"" placeholder:"URL" help:"URL of the A2A agent card, or of the host that serves it."`
	ID       string   `help:"Agent ID to register. Default: the agent's host name."`
	Can      []string `placeholder:"ACTION:TARGET" help:"Capabilities of the agent. Default: the skills in its card."`
	Fleet    string   `help:"Fleet of the agent."`
	Max      int      `placeholder:"N" help:"Maximum number of concurrent tasks. Default: 8."`
	Token    string   `name:"its-token" placeholder:"@-" help:"Pass @- to read the remote agent's token from standard input."`
	Header   string   `name:"its-header" placeholder:"TEXT" help:"Header that carries the token, with @- as the placeholder, such as 'x-api-key: @-'. Default: the card's scheme, or Authorization: Bearer."`
	JSON     bool     `name:"json" help:"Print JSON."`
}

// Run adds a remote agent.
func (c *agentAddCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	in := api.NewRemoteAgent{URL: c.A2A, AgentID: c.ID, Can: c.Can, FleetID: c.Fleet, MaxTasks: c.Max, Header: c.Header}
	var err error
	if in.Token, err = secretFlag(con, "token", "--its-token", c.Token); err != nil {
		return err
	}
	v, err := cl.AddRemoteAgent(ctx, in)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	if in.Token != "" && !v.Sealed {
		if err := say(con.err, "warning: the cluster has no key, so the token is stored unencrypted in its data files and backups\n"); err != nil {
			return err
		}
	}
	return say(con.out, "%s now receives tasks for %s. To remove it, run `quorate agent deregister %s`\n", v.AgentID, strings.Join(v.Can, ", "), v.AgentID)
}

package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type tokenCmd struct {
	Create tokenCreateCmd `cmd:"" help:"Create a token and print it once."`
	List   tokenListCmd   `cmd:"" help:"List tokens, without their secret values."`
	Revoke tokenRevokeCmd `cmd:"" help:"Revoke tokens and close the sessions that use them."`
}

// Help returns the details that --help prints.
func (*tokenCmd) Help() string {
	return `These paths need no token: /healthz, /readyz, /ca.pem, /openapi.json,
/llms.txt, /llms-full.txt, /wwa/v1/health, /wwa/v1/openapi.json, /wwa/llms.txt
and /.well-known/agent-card.json, which lists no skills for anonymous callers.

Any role can follow changes to tasks, agents, nodes, leaders, reservations,
messages and pitfalls at "GET /v1/events". All other records (tokens, keys,
credentials and their use, webhooks, rules and other configuration), and
everything under /v1/audit, require auditor or admin.`
}

type tokenCreateCmd struct {
	apiFlags `embed:""`
	Name     string   `required:"" help:"Holder's name, as recorded in the audit log. Tokens with the same name count as one person."`
	Role     []string `required:"" enum:"viewer,submitter,agent,approver,auditor,admin" help:"Roles to grant: viewer (read), submitter (submit tasks), agent (run and submit tasks), approver (approve others' tasks), auditor (read the audit log) or admin (everything)."`
	Fleet    string   `help:"Restrict the token to this fleet. Agents that use it receive only the fleet's tasks. Default: the fleet of your own token."`
	Agent    []string `placeholder:"ID" help:"Agent IDs that the token may act as; * is a wildcard. Default: all."`
	TTL      lifetime `name:"ttl" placeholder:"DURATION" help:"Token lifetime, such as 90d. Default: no expiry."`
	JSON     bool     `name:"json" help:"Print JSON."`
}

// Help returns the details that --help prints.
func (*tokenCreateCmd) Help() string {
	return `A token can have several roles: "--role submitter,approver". "--agent
'builder-*'" restricts the agent IDs that a token can act as. It does not
restrict what the token can read; use --fleet for that.

The audit log records the token's name as the actor. Headers and "by" fields
cannot override it. A person who submitted or runs a task cannot approve it.`
}

// lifetime is a duration that also accepts days.
type lifetime time.Duration

// UnmarshalText parses a Go duration or a number of days, such as 90d.
func (l *lifetime) UnmarshalText(b []byte) error {
	text, day := string(b), time.Duration(1)
	if days, ok := strings.CutSuffix(text, "d"); ok {
		text, day = days+"h", 24
	}
	d, err := time.ParseDuration(text)
	if err != nil || d*day < time.Second || d > 100*365*24*time.Hour {
		return fmt.Errorf("%q is not a duration between 1s and 36500d", b)
	}
	*l = lifetime(d * day)
	return nil
}

// Run creates a token. Only the token goes to standard output, so it can be redirected to a file.
func (c *tokenCreateCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if err := restrictToOwner(con.out); err != nil {
		return err
	}
	t, err := cl.CreateToken(ctx, api.NewToken{Name: c.Name, Roles: c.Role, FleetID: c.Fleet, Agents: c.Agent, TTLSeconds: int64(time.Duration(c.TTL) / time.Second)})
	if err != nil || c.JSON {
		return asJSON(con, t, err)
	}
	if err := say(con.out, "%s\n", t.Token); err != nil {
		return err
	}
	v, err := cl.Cluster(ctx)
	if err != nil || v.Authority == "" {
		return nil // the token was created; the login hint is optional
	}
	for _, n := range v.Nodes {
		if n.NodeID == v.NodeID {
			say(con.err, "%s can log in with: quorate login https://%s --authority %s\n", c.Name, n.APIAddr, v.Authority)
		}
	}
	if len(v.Nodes) > 1 && isTerminal(con.err) {
		say(con.err, "to survive that node's failure, list the other nodes' URLs after the first\n")
	}
	return nil
}

type tokenListCmd struct {
	clusterView `embed:""`
}

// Help returns the details that --help prints.
func (*tokenListCmd) Help() string {
	return `Shows each token's name, expiry time and last use.`
}

func (c *tokenListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.Tokens(ctx)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	return printList(con.out, "ID NAME ROLES FLEET AGENTS EXPIRES LAST-USED CREATED-BY", v.Tokens, func(t api.Token) []string {
		ends := tokenExpiry(&t)
		if t.ExpiresAt != nil && t.ExpiresAt.Before(time.Now()) {
			ends = paint(con.out, red, "expired")
		}
		return []string{t.ID, t.Name, strings.Join(t.Roles, ","), dash(t.FleetID), dash(strings.Join(t.Agents, ",")), ends, ago(t.LastUsed), dash(t.CreatedBy)}
	})
}

func tokenExpiry(t *api.Token) string {
	if t.ExpiresAt == nil {
		return "never"
	}
	return t.ExpiresAt.Format(time.RFC3339)
}

// restrictToOwner sets out to mode 0600 if it is a regular file. Shell redirection usually creates
// world-readable files.
func restrictToOwner(out any) error {
	f, ok := out.(*os.File)
	if !ok {
		return nil
	}
	if st, err := f.Stat(); err != nil || !st.Mode().IsRegular() {
		return nil // a terminal or a pipe
	}
	if err := f.Chmod(0o600); err != nil {
		return fmt.Errorf("cannot restrict the output file to its owner: %w", err)
	}
	return nil
}

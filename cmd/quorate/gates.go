package main

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/client"
)

type gateCmd struct {
	Put    gatePutCmd    `cmd:"" help:"Create or replace a quality gate. It applies to tasks submitted afterwards."`
	List   gateListCmd   `cmd:"" help:"List quality gates and the agents that check results."`
	Remove gateRemoveCmd `cmd:"" help:"Delete quality gates."`
}

// gateFlags define the checks of a quality gate.
type gateFlags struct {
	Schema     string `placeholder:"FILE" help:"JSON Schema that the result must match."`
	Expression string `placeholder:"CEL" help:"CEL expression over input and result that must be true, such as size(result.tests) > 0."`
	Check      string `placeholder:"ACTION[:TARGET]|JSON" help:"Review task that checks the result. It runs on a different agent than the original task."`
}

func (f gateFlags) gate() (g api.Gate, err error) {
	g.Expression = f.Expression
	if f.Schema != "" {
		if g.Schema, err = textfile.ReadFile(f.Schema); err != nil {
			return g, usageError{err}
		}
		if g.Schema, err = textfile.JSON(g.Schema); err != nil {
			return g, usageError{fmt.Errorf("--schema is not JSON: %s %w", f.Schema, err)}
		}
	}
	raw, err := hookFlag("--check", f.Check, "")
	if err != nil || len(raw) == 0 {
		return g, err
	}
	g.Check = &api.Hook{}
	if err := json.Unmarshal(raw, g.Check); err != nil {
		return g, usageError{fmt.Errorf("--check: %w", err)}
	}
	return g, nil
}

type gatePutCmd struct {
	apiFlags     `embed:""`
	Name         string `arg:"" help:"Gate name."`
	Fleet        string `help:"Apply only to tasks of this fleet; * is a wildcard."`
	Capability   string `placeholder:"ACTION:TARGET" help:"Apply only to tasks with this capability; * is a wildcard, as in deploy:prod-*."`
	gateFlags    `embed:""`
	FleetManaged bool `help:"Let the fleet's administrators change and delete the gate. Implied by a fleet's token."`
}

func (c *gatePutCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	g, err := c.gate()
	if err != nil {
		return err
	}
	in := api.NamedGate{Name: c.Name, FleetID: c.Fleet, Capability: c.Capability, Gate: g, FleetManaged: c.FleetManaged}
	if _, err := cl.PutGate(ctx, in); err != nil {
		return err
	}
	return say(con.out, "gate %s applies to results reported from now on\n", c.Name)
}

type gateListCmd struct {
	clusterView `embed:""`
}

func (c *gateListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.Gates(ctx)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	printList(con.out, "NAME FLEET CAPABILITY SCHEMA EXPRESSION CHECK", v.Gates, func(g api.NamedGate) []string {
		check := ""
		if g.Check != nil {
			check = g.Check.Action + ":" + g.Check.Target
		}
		schema := ""
		if len(g.Schema) > 0 {
			schema = "yes"
		}
		return []string{g.Name, dash(g.FleetID), dash(g.Capability), dash(schema), dash(g.Expression), dash(check)}
	})
	if len(v.Checkers) == 0 {
		return nil
	}
	say(con.out, "\n")
	return printList(con.out, "CHECKED-BY PASSED REFUSED RATE", v.Checkers, func(x api.Checker) []string {
		return []string{x.AgentID, fmt.Sprint(x.Passed), fmt.Sprint(x.Refused), fmt.Sprintf("%.0f%%", 100*x.Rate)}
	})
}

type gateRemoveCmd struct {
	apiFlags `embed:""`
	Name     []string `arg:"" help:"Gate names."`
}

func (c *gateRemoveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return forEach(ctx, con, c.Name, "removed %s\n", cl.RemoveGate)
}

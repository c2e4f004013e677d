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
	Put    gatePutCmd    `cmd:"" help:"Create or replace a quality gate. It applies to results that arrive afterwards."`
	List   gateListCmd   `cmd:"" help:"List quality gates and the agents that check results."`
	Remove gateRemoveCmd `cmd:"" help:"Delete quality gates."`
}

func (*gateCmd) Help() string {
	return `A check task returns one of these verdicts:

  - true or false, or the word yes, no, pass or fail in any case;
  - {"passed": false, "reason": "…"};
  - one of them as text, bare or in a Markdown code fence. One line that ends in a colon may introduce the fence, and nothing may follow it.

An object that also has an "error" is no verdict, unless the error is null, false or empty.

Any other result, an error or an expired lease fails that check's attempt. It is retried with backoff, 10 times or its max_retries, at no cost to the checked task's attempts or its agent's trust.`
}

// gateFlags define the checks of a quality gate.
type gateFlags struct {
	Schema     string `placeholder:"FILE" help:"JSON Schema that the result must match, in draft 2020-12 unless $schema names another. References may point only to its own $defs; nothing is fetched."`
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

func (*gatePutCmd) Help() string {
	return `The gate applies, besides the task's own, to every matching result that arrives while it exists, including those of queued and running tasks, declared actions and rollback tasks. The task lists it under gate.gates. It applies to a verify or check task only if its capability names the action, as in review:*. Its "check" is then skipped. Named gates do not apply automatically to certification tests.

A task can also name a gate explicitly, even one defined for another capability. A fleet's token can name only the gates that it sees. Tasks submitted over a stream (gRPC) cannot define their own gate, but named gates apply to them.

A result with a duplicate key in any object is rejected. The check runs last, and never goes to an agent that produced the result, a step, a checkpoint or a descendant's result, or handed the task over.`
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

func (*gateListCmd) Help() string {
	return `A fleet's token sees the gates that can apply to its fleet. The fleet's administrator manages those with fleet_managed set: its own, and those that a cluster administrator stored with --fleet-managed. Gate names are unique across the cluster.

"quorate gate list" shows how many results each reviewer accepted. "quorate doctor" reports one that has checked 20 or more and rejected none.`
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

func (*gateRemoveCmd) Help() string {
	return `A deleted gate accepts every result.

A node that cannot parse a stored gate returns an error for each result that needs it, and "quorate doctor" fails. If the gate's fleet and capability are unreadable too, it applies to all tasks. Replace or delete the gate, or upgrade the node.`
}

func (c *gateRemoveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return forEach(ctx, con, c.Name, "removed %s\n", cl.RemoveGate)
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type fleetCmd struct {
	Put      fleetPutCmd      `cmd:"" help:"Declare a fleet or change its settings. Omitted flags keep their values."`
	List     fleetListCmd     `cmd:"" help:"List the declared fleets."`
	Get      fleetGetCmd      `cmd:"" help:"Show a fleet's settings and its use of its quota."`
	Close    fleetCloseCmd    `cmd:"" help:"Close a fleet to shared agents and to agent tokens without a fleet."`
	Remove   fleetRemoveCmd   `cmd:"" help:"Delete the records of fleets. A closed fleet must be empty, or be purged."`
	Disable  fleetDisableCmd  `cmd:"" help:"Stop a fleet: reject its tokens and new work, and start none of its tasks."`
	Enable   fleetEnableCmd   `cmd:"" help:"Enable a disabled fleet."`
	Objects  fleetObjectsCmd  `cmd:"" help:"List stored settings and tokens with their owners."`
	Settings fleetSettingsCmd `cmd:"" help:"Show or change the settings for all fleets."`
}

func (*fleetCmd) Help() string {
	return `Fleets and pools decide who receives leases, work streams, steals and handoffs, and verify, rollback and check tasks. "quorate connect --fleet F" gives coding agents tokens of that fleet.

A fleet's token cannot register an ID that another fleet uses. It can take over a shared agent that has the fleet's label, or one that has no label and is offline.

While a pool's agent holds a task, its actions and reservations use that task's fleet, rules and idempotency keys. An action must use the agent's ID, or ID@HOST as "quorate action run" does. The agent releases such a reservation by its ID. It must name the fleet if it holds tasks of several, and always should, so that it is rejected if it has lost its lease. "quorate agent run" passes the fleet in QUORATE_FLEET_ID.`
}

type fleetPutCmd struct {
	apiFlags         `embed:""`
	Name             string   `arg:"" help:"Fleet name. The name * sets auto-approval for all fleets and the default quota."`
	Description      string   `env:"-" help:"Description of the fleet."`
	Closed           bool     `env:"-" help:"Close the fleet to shared agents and to agent tokens without a fleet. Use --closed=false to open it."`
	Weight           int      `env:"-" help:"Relative share of task starts on agents that serve several fleets, from 1 to 1000. Long tasks can still occupy most slots; a limit prevents that. Overrides the node option --fleet-weight."`
	Pool             []string `env:"-" placeholder:"FLEET" help:"Other fleets whose agents also receive this fleet's tasks. An empty value clears the list."`
	PoolGrant        []string `env:"-" placeholder:"ACTION:TARGET" help:"Children and hooks that the agents of those pools may create; either part may contain *, and anything else gets pool_not_granted. A child's grant includes its ACTION.verify, and its key finds only descendants of the held task."`
	AutoApprove      []string `env:"-" placeholder:"ACTION:TARGET" help:"exactly_once actions that need no human approval; either part may be *."`
	DefaultDataClass string   `env:"-" placeholder:"CLASS" help:"Data classification of the tasks that name none."`
	DefaultSkill     string   `env:"-" placeholder:"ACTION:TARGET" help:"Capability for A2A messages that name no skill."`
	Pin              []string `env:"-" placeholder:"PACK" help:"Rule packs, as ID@version, that always apply and that the fleet's admins cannot unbind."`
	MaxWaitingTasks  int64    `env:"-" help:"Quota on tasks that are queued, delayed, or waiting for dependencies or approval; 0 is no limit. Leased tasks do not count."`
	MaxWaitingBytes  int64    `env:"-" type:"bytes" placeholder:"BYTES" help:"Quota on the input, context and other submitted fields of waiting tasks, such as 64MiB; 0 is no limit. A task larger than the whole quota gets payload_too_large."`
	SubmitsPerSecond float64  `env:"-" help:"Quota on the rate of new tasks, declared actions and task retry; 0 is no limit. A burst can use one second's worth."`
	MaxStepBytes     int64    `env:"-" type:"bytes" placeholder:"BYTES" help:"Quota on the step values, signals and files of all stored tasks, finished or not, such as 10GiB; 0 is no limit. A value larger than the whole quota gets step_too_large. A child's result and a person's answer count, but are never rejected."`
	MaxStoredBytes   int64    `env:"-" type:"bytes" placeholder:"BYTES" help:"Quota on the inputs, results, steps, files and checkpoints of all stored tasks, finished or not; 0 is no limit. It rejects new tasks, forks and task retry; bound accepted tasks with --max-waiting-tasks and --max-step-bytes."`
	JSON             bool     `name:"json" help:"Print JSON."`
}

func (*fleetPutCmd) Help() string {
	return `PUT /v1/fleets/{fleet} replaces the whole record. Records are replicated, backed up and audited, and a change returns after every reachable node has applied it. Fields are named like the flags, except pools, pool_grants and pinned_packs. The five quotas are in the object "quota", as in max_waiting_tasks.

Quotas never reject a repeat of an accepted idempotency key, which gets its original result, or verify, rollback and check tasks. A declared action that can start at once is limited only by the rate and by stored bytes, so that agents can drain a full queue.`
}

// Run changes the given settings. The revision of the record guards against a concurrent change.
func (c *fleetPutCmd) Run(ctx context.Context, con console, cl *client.Client, k *kong.Context) error {
	f, err := cl.Fleet(ctx, c.Name)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "resource_not_found" {
		f, err = api.Fleet{FleetID: c.Name}, nil
	}
	if err != nil {
		return err
	}
	set := map[string]func(){
		"description":        func() { f.Description = c.Description },
		"closed":             func() { f.Closed = c.Closed },
		"weight":             func() { f.Weight = c.Weight },
		"pool":               func() { f.Pools = withoutEmpty(c.Pool) },
		"pool-grant":         func() { f.PoolGrants = withoutEmpty(c.PoolGrant) },
		"auto-approve":       func() { f.AutoApprove = withoutEmpty(c.AutoApprove) },
		"default-data-class": func() { f.DefaultDataClass = c.DefaultDataClass },
		"default-skill":      func() { f.DefaultSkill = c.DefaultSkill },
		"pin":                func() { f.PinnedPacks = withoutEmpty(c.Pin) },
		"max-waiting-tasks":  func() { f.Quota.MaxWaitingTasks = c.MaxWaitingTasks },
		"max-waiting-bytes":  func() { f.Quota.MaxWaitingBytes = c.MaxWaitingBytes },
		"max-step-bytes":     func() { f.Quota.MaxStepBytes = c.MaxStepBytes },
		"max-stored-bytes":   func() { f.Quota.MaxStoredBytes = c.MaxStoredBytes },
		"submits-per-second": func() { f.Quota.SubmitsPerSecond = c.SubmitsPerSecond },
	}
	for _, p := range k.Path {
		if p.Flag != nil && !p.Resolved && set[p.Flag.Name] != nil { // a node's configuration file does not apply
			set[p.Flag.Name]()
		}
	}
	if f, err = cl.PutFleet(ctx, f); err != nil || c.JSON {
		return asJSON(con, f, err)
	}
	return printFleet(con, &f)
}

type fleetListCmd struct {
	clusterView `embed:""`
}

func (c *fleetListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.Fleets(ctx)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	return printList(con.out, "FLEET ACCESS WEIGHT POOLS PINNED-PACKS QUOTA", v.Fleets, func(f api.Fleet) []string {
		return []string{f.FleetID, accessOf(&f), fmt.Sprint(cmp.Or(f.Weight, 1)), dash(strings.Join(f.Pools, ",")), dash(strings.Join(f.PinnedPacks, ",")), dash(quotaOf(&f.Quota))}
	})
}

func accessOf(f *api.Fleet) string {
	if f.Disabled {
		return "disabled"
	}
	if f.Closed {
		return "closed"
	}
	return "open"
}

func quotaOf(q *api.FleetQuota) string {
	var limits []string
	if q.MaxWaitingTasks > 0 {
		limits = append(limits, fmt.Sprintf("%d waiting tasks", q.MaxWaitingTasks))
	}
	if q.MaxWaitingBytes > 0 {
		limits = append(limits, fmt.Sprintf("%d waiting bytes", q.MaxWaitingBytes))
	}
	if q.SubmitsPerSecond > 0 {
		limits = append(limits, fmt.Sprintf("%g submits/s", q.SubmitsPerSecond))
	}
	if q.MaxStepBytes > 0 {
		limits = append(limits, fmt.Sprintf("%d step bytes", q.MaxStepBytes))
	}
	if q.MaxStoredBytes > 0 {
		limits = append(limits, fmt.Sprintf("%d stored bytes", q.MaxStoredBytes))
	}
	return strings.Join(limits, ", ")
}

type fleetGetCmd struct {
	clusterView `embed:""`
	Name        string `arg:"" help:"Fleet name."`
}

func (*fleetGetCmd) Help() string {
	return `A fleet's stored bytes are the uncompressed size of its tasks' requests, results, errors, step values, files, checkpoints, snapshots and handoff contexts. Audit records, messages and per-row overhead do not count. Retention, erasure and pruning free them. "quorate doctor" names the three largest fleets, and warns from 80% of a quota.

A best_effort task without a key counts against the quota for at least a second, because it is acknowledged before it is stored.

In a batch, the verdicts of tasks over the quota have quota_exceeded and retry_after_ms. "quorate submit" retries for --patience (10 seconds), or longer while a batch makes progress. The Go client retries until its context ends or its Patience expires.

Children of steps may use twice the limits on waiting tasks and bytes, and a parent without an unfinished child always gets one. A parent whose other children do not fit is released for 0.1 to 60 seconds without using an attempt, and its running steps start again. So a fan-out of any size finishes, unless a child waits for a sibling that does not fit. An exactly_once or best_effort parent gets the 429 instead.

The quota on stored bytes rejects children of steps, and declared actions that can start at once, only at twice its value. Their parents then wait without a worker.`
}

func (c *fleetGetCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	f, err := cl.Fleet(ctx, c.Name)
	if err != nil || c.JSON {
		return asJSON(con, f, err)
	}
	return printFleet(con, &f)
}

// printFleet prints the settings of a fleet that are not empty.
func printFleet(con console, f *api.Fleet) error {
	usage := ""
	if u := f.Usage; u != nil {
		usage = fmt.Sprintf("%d waiting tasks, %d waiting bytes", u.WaitingTasks, u.WaitingBytes)
		if u.StepBytes > 0 {
			usage += fmt.Sprintf(", %d step bytes", u.StepBytes)
		}
		if u.StoredBytes > 0 {
			usage += fmt.Sprintf(", %d stored bytes", u.StoredBytes)
		}
	}
	err := say(con.out, "fleet %s is %s, with weight %d\n", f.FleetID, accessOf(f), cmp.Or(f.Weight, 1))
	for _, row := range [][2]string{{"description", f.Description}, {"pools", strings.Join(f.Pools, ", ")}, {"pool grants", strings.Join(f.PoolGrants, ", ")},
		{"disabled by", f.DisabledBy}, {"auto-approve", strings.Join(f.AutoApprove, ", ")},
		{"data class", f.DefaultDataClass}, {"default skill", f.DefaultSkill}, {"pinned packs", strings.Join(f.PinnedPacks, ", ")}, {"quota", quotaOf(&f.Quota)}, {"usage", usage}} {
		if row[1] != "" {
			err = cmp.Or(err, say(con.out, "  %-13s %s\n", row[0], row[1]))
		}
	}
	return err
}

type fleetCloseCmd struct {
	apiFlags `embed:""`
	Name     string `arg:"" help:"Fleet name."`
	DryRun   bool   `help:"List the tokens and agents that would lose access, and change nothing."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

func (*fleetCloseCmd) Help() string {
	return `To close a fleet that is in use:

 1. List the tokens and agents that would lose access: "quorate fleet close payments --dry-run".
 2. Restart the fleet's agents with a token of the fleet.
 3. Run "quorate fleet close payments".

A task that a shared agent still holds is handled as if the agent had been lost: it cannot renew or settle it. "quorate fleet put payments --closed=false" reopens the fleet.

Tokens without a fleet keep their access if they have the admin role or lack the agent role.`
}

func (c *fleetCloseCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.CloseFleet(ctx, api.CloseFleet{FleetID: c.Name, DryRun: c.DryRun})
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	format := "fleet %s is closed: %d tokens and %d agents have no access, and %d agents serve it\n"
	if !v.Closed {
		format = "if fleet %s is closed, %d tokens and %d agents lose access, and %d agents go on serving it\n"
	}
	if err := say(con.out, format, v.FleetID, len(v.Tokens), v.AgentCount, v.Serving); err != nil {
		return err
	}
	var rows [][]string
	for _, t := range v.Tokens {
		rows = append(rows, []string{"token", t.Name, t.ID, ago(t.LastUsed)})
	}
	for _, id := range v.Agents {
		rows = append(rows, []string{"agent", id, "-", "-"})
	}
	if v.Serving == 0 {
		say(con.err, "to give it agents, create their token with: quorate token create --name NAME --role agent --fleet %s\n", v.FleetID)
	}
	if len(rows) == 0 {
		return nil
	}
	return table(con.out, "KIND NAME ID LAST-USED", rows)
}

type fleetSettingsCmd struct {
	clusterView     `embed:""`
	RequireDeclared *bool `env:"-" negatable:"" help:"Reject tasks, agents and tokens of fleets that are not declared, including the fleet named default."`
	SeparateAdmins  *bool `env:"-" negatable:"" help:"For separation of duties, count a token as the cluster administrator who created it."`
}

func (c *fleetSettingsCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.FleetSettings(ctx)
	if err == nil && (c.RequireDeclared != nil || c.SeparateAdmins != nil) {
		v, err = cl.PutFleetSettings(ctx, api.FleetSettings{RequireDeclared: *cmp.Or(c.RequireDeclared, &v.RequireDeclared),
			SeparateAdmins: *cmp.Or(c.SeparateAdmins, &v.SeparateAdmins)})
	}
	if v.SeparateAdmins && !c.JSON {
		say(con.out, "a token counts as the cluster administrator who created it\n")
	}
	switch {
	case err != nil || c.JSON:
		return asJSON(con, v, err)
	case v.RequireDeclared:
		return say(con.out, "undeclared fleets are rejected\n")
	}
	return say(con.out, "undeclared fleets are accepted\n")
}

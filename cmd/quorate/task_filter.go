package main

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/node/api"
)

// taskFilterFlags select tasks for a list or a bulk operation. Each has the tag "filter".
type taskFilterFlags struct {
	State         []string       `filter:"" help:"Filter by states. Also accepts queued (ready), leased (assigned, running) and delayed (submitted, awaiting_approval)."`
	Fleet         string         `filter:"" help:"Filter by fleet."`
	Capability    capabilityFlag `filter:"" env:"-" xor:"action,target" placeholder:"ACTION:TARGET" help:"Filter by capability."`
	Action        string         `filter:"" env:"-" xor:"action" help:"Filter by action."` // no env: agent run sets QUORATE_ACTION for its command
	Target        string         `filter:"" env:"-" xor:"target" help:"Filter by target."`
	Agent         string         `filter:"" help:"Filter by agent."`
	Session       string         `filter:"" help:"Filter by session."`
	Customer      customerFlag   `filter:"" env:"-" placeholder:"ID" help:"Filter by customer."`
	NoParent      bool           `filter:"" env:"-" help:"Only tasks without a parent."`
	Parent        string         `filter:"" task:"" env:"-" placeholder:"ID" help:"Only the children of this task."`
	Key           string         `filter:"" env:"-" help:"Filter by idempotency key."`
	Error         string         `filter:"" env:"-" placeholder:"TEXT" help:"Filter by text in the error, ignoring case."`
	Cause         string         `filter:"" env:"-" placeholder:"TEXT" help:"Filter by the exact innermost error, or by a cause that --by-cause prints."`
	Text          string         `filter:"" env:"-" placeholder:"TEXT" help:"Filter by text in the error or description."`
	Search        string         `filter:"" env:"-" placeholder:"NAME" help:"Filter by ID, short ID, key, capability, session or agent, or else by text."`
	Since         timeFlag       `filter:"" env:"-" placeholder:"TIME" help:"Created at or after this date (UTC), time (RFC 3339) or age, such as 2h."`
	Until         timeFlag       `filter:"" env:"-" placeholder:"TIME" help:"Created before this time."`
	FinishedSince timeFlag       `filter:"" env:"-" placeholder:"TIME" help:"Finished at or after this time."`
	FinishedUntil timeFlag       `filter:"" env:"-" placeholder:"TIME" help:"Finished before this time."`
	Retrying      bool           `filter:"" env:"-" help:"Only unfinished tasks that have failed an attempt, or sleep between the tries of a step."`
	Failed        bool           `filter:"" name:"rollback-failed" help:"Only tasks with an unresolved rollback failure."`
	Dead          bool           `filter:"" name:"dead-letters" env:"-" help:"Only dead letters: undismissed failures and timeouts that no workflow was waiting for."`
}

// filter returns the API's form of the flags. Ages count back from now.
func (f *taskFilterFlags) filter(now time.Time) api.TaskFilter {
	action, target, err := api.SplitCapability(cmp.Or(string(f.Capability), f.Action))
	if err != nil || f.Target != "" {
		action = f.Action
		target = f.Target
	}
	return api.TaskFilter{States: taskStates(f.State), FleetID: f.Fleet, Action: action, Target: target, AgentID: f.Agent, SessionID: f.Session,
		ParentTaskID: f.Parent, Key: f.Key, Error: f.Error, Cause: f.Cause, Text: f.Text, Search: f.Search,
		Since: f.Since.at(now), Until: f.Until.at(now), FinishedSince: f.FinishedSince.at(now), FinishedUntil: f.FinishedUntil.at(now),
		Retrying: f.Retrying, RollbackFailed: f.Failed, DeadLetters: f.Dead, Customer: f.Customer.orNil(), NoParent: f.NoParent}
}

// taskStates translates the column names of "quorate status" into states.
func taskStates(names []string) (states []string) {
	for _, name := range names {
		switch strings.ToLower(name) {
		case "queued":
			states = append(states, "ready")
		case "leased":
			states = append(states, "assigned", "running")
		case "delayed":
			states = append(states, "submitted", "awaiting_approval")
		default:
			states = append(states, name)
		}
	}
	return states
}

// capabilityFlag is an ACTION:TARGET.
type capabilityFlag string

// Decode implements kong.MapperValue.
func (c *capabilityFlag) Decode(ctx *kong.DecodeContext) error {
	if err := ctx.Scan.PopValueInto("capability", (*string)(c)); err != nil {
		return err
	}
	_, _, err := api.SplitCapability(string(*c))
	return err
}

// customerFlag is the ID of a customer. It has no variable: agent run sets QUORATE_CUSTOMER for its command, whose
// submissions inherit the customer in the cluster.
type customerFlag string

// Decode implements kong.MapperValue.
func (c *customerFlag) Decode(ctx *kong.DecodeContext) error {
	if err := ctx.Scan.PopValueInto("customer", (*string)(c)); err != nil {
		return err
	}
	if *c == "" {
		return errors.New("the customer is empty; check for an unset shell variable")
	}
	return nil
}

// orNil returns nil if the flag is not given.
func (c *customerFlag) orNil() *string {
	if *c == "" {
		return nil
	}
	return new(string(*c))
}

// timeFlag is a date, a time or an age.
type timeFlag string

// Decode implements kong.MapperValue.
func (t *timeFlag) Decode(ctx *kong.DecodeContext) error {
	if err := ctx.Scan.PopValueInto("time", (*string)(t)); err != nil {
		return err
	}
	if t.at(time.Now()).IsZero() {
		return fmt.Errorf("%q is not a time: want one such as 2h, 2026-12-27 or 2026-12-27T09:30:00Z", *t)
	}
	return nil
}

// at returns the flag's time, or zero if it has none.
func (t *timeFlag) at(now time.Time) time.Time {
	for _, layout := range []string{time.DateOnly, time.RFC3339} {
		if at, err := time.Parse(layout, string(*t)); err == nil {
			return at
		}
	}
	if age, err := parseDuration(string(*t)); err == nil {
		return now.Add(-time.Duration(age))
	}
	return time.Time{}
}

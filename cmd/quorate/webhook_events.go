package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type webhookFailedCmd struct {
	clusterView `embed:""`
	Name        string `arg:"" help:"Webhook name."`
}

func (c *webhookFailedCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.FailedEvents(ctx, c.Name)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	return printList(con.out, "EVENT STATE VERB TASK TRIES NEXT-TRY ERROR", v.Events, func(e api.FailedEvent) []string {
		next := "-"
		if !e.Next.IsZero() {
			next = e.Next.Format(time.RFC3339)
		}
		return []string{e.ID, e.State, e.Verb, dash(e.TaskID), fmt.Sprint(e.Tries), next, dash(e.Error)}
	})
}

// eventSelection holds the arguments that select failed events.
type eventSelection struct {
	apiFlags `embed:""`
	Name     string   `arg:"" help:"Webhook name."`
	Event    []string `arg:"" optional:"" help:"Event IDs, as shown by quorate webhook failed."`
	All      bool     `help:"Select all events instead."`
	JSON     bool     `name:"json" help:"Print JSON."`
}

func (c *eventSelection) apply(ctx context.Context, con console, format string, op func(context.Context, api.EventSelection) (api.EventCount, error)) error {
	if c.All == (len(c.Event) > 0) {
		return usageError{errors.New("give either event IDs or --all")}
	}
	v, err := op(ctx, api.EventSelection{Name: c.Name, IDs: c.Event, All: c.All})
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	return say(con.out, format, v.Events)
}

type webhookRedeliverCmd struct {
	eventSelection `embed:""`
}

func (c *webhookRedeliverCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return c.apply(ctx, con, "events queued for redelivery: %d\n", cl.RedeliverEvents)
}

type webhookDiscardCmd struct {
	eventSelection `embed:""`
}

func (c *webhookDiscardCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return c.apply(ctx, con, "dead letters discarded: %d\n", cl.DiscardEvents)
}

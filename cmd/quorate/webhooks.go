package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type webhookCmd struct {
	Add    webhookAddCmd    `cmd:"" help:"Create or update a webhook. An update keeps the filters that you omit."`
	List   webhookListCmd   `cmd:"" help:"List webhooks and their delivery status."`
	Remove webhookRemoveCmd `cmd:"" help:"Delete webhooks."`
	Test   webhookTestCmd   `cmd:"" help:"Send a test event."`
	Allow  webhookAllowCmd  `cmd:"" help:"Add hosts to the webhook allowlist, including hosts with private addresses."`

	Failed    webhookFailedCmd    `cmd:"" help:"List a webhook's dead letters and the events that are being retried."`
	Redeliver webhookRedeliverCmd `cmd:"" help:"Send failed events again, and enable a disabled webhook."`
	Discard   webhookDiscardCmd   `cmd:"" help:"Delete dead letters."`
}

func (*webhookCmd) Help() string {
	return `A fleet's administrator can add webhooks that receive only that fleet's events. They are listed with fleet_managed.

A webhook that a cluster administrator added with --fleet is listed to the fleet's administrators, but they cannot change, test or delete it, or redeliver its events (managed_by_cluster). Add it with --fleet-managed to let them.

A cluster administrator takes over a fleet's webhook by changing its URL, or with --replace.

Names are unique in the cluster.

A webhook that was added before ledger format 4 keeps event IDs that are unique only in its cluster; remove it and add it again to change that.`
}

type webhookAddCmd struct {
	apiFlags `embed:""`
	Name     string   `arg:"" help:"Webhook name."`
	URL      string   `arg:"" name:"url" help:"URL that receives the events."`
	Event    []string `placeholder:"VERB" help:"Send only these events, named as in quorate ledger log, such as complete, fail or approve. Default: all."`
	State    []string `placeholder:"STATE" help:"Send only events in which a task enters one of these states, such as failed or awaiting_approval. A workflow that fails, times out or is cancelled matches that state although its undo steps make it rolling_back."`
	Fleet    string   `help:"Send only events of this fleet. Default: the token's fleet."`
	Action   string   `help:"Send only events of tasks with this action."`
	Target   string   `help:"Send only events of tasks with this target."`
	Agent    string   `help:"Send only events of this agent."`
	Secret   string   `placeholder:"@-" help:"Pass @- to read the signing secret from standard input. Default: generate a secret and print it once."`
	Replace  bool     `help:"Remove the stored filters that you omit."`
	JSON     bool     `name:"json" help:"Print JSON."`

	RetryFor *time.Duration `placeholder:"DURATION" help:"How long to retry an event before it becomes a dead letter. Default: 24h."`
	Rotate   bool           `help:"Generate a new signing secret and print it once."`
	Overlap  *time.Duration `placeholder:"DURATION" help:"How long events also carry a signature by the replaced secret; 0 ends that at once. Default: 24h."`

	FleetManaged bool `help:"Let the fleet's administrators change and delete the webhook."`
}

func (*webhookAddCmd) Help() string {
	return `An update keeps the webhook's secret, delivery position and retry period. It also keeps the filters that you omit, unless you pass --replace ("replace": true in the API). Either --event or --state replaces both of these filters. Filters have no wildcards. The API accepts a webhook as it lists it, and ignores read-only fields.

A generated secret works as it is in a Standard Webhooks library, as does your own if it is whsec_ followed by base64. Any other secret is used as raw bytes, with a warning: give a library whsec_ followed by the base64 of that secret.

Signing secrets are encrypted with the cluster key. A cluster without a key stores them in plain text, and "add" warns about that.`
}

func (c *webhookAddCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	in := api.NewWebhook{Name: c.Name, URL: c.URL, Events: c.Event, States: c.State, FleetID: c.Fleet, Action: c.Action, Target: c.Target, AgentID: c.Agent, Replace: c.Replace, FleetManaged: c.FleetManaged}
	var err error
	if in.Secret, err = secretFlag(con, "secret", "--secret", c.Secret); err != nil {
		return err
	}
	if err := c.deliveryFlags(&in); err != nil {
		return err
	}
	v, err := cl.PutWebhook(ctx, in)
	if c.Rotate {
		v.Secret = in.Secret
	}
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	if err := say(con.out, "%s now receives events. To send a test event, run `quorate webhook test %s`\n", v.URL, v.Name); err != nil {
		return err
	}
	if v.Secret != "" {
		if err := say(con.out, "Signing secret (shown only once): %s\n", v.Secret); err != nil {
			return err
		}
	}
	if !v.OldSecretUntil.IsZero() {
		say(con.out, "Events also carry a signature by the previous secret until %s\n", v.OldSecretUntil.Format(time.RFC3339))
	}
	if v.Warning != "" {
		say(con.err, "warning: %s\n", v.Warning)
	}
	if !v.Sealed {
		return say(con.err, "warning: the cluster has no key, so the secret is stored unencrypted; anyone who can read its data files or backups can sign events\n")
	}
	return nil
}

// deliveryFlags applies the flags for retries and secret rotation.
func (c *webhookAddCmd) deliveryFlags(in *api.NewWebhook) error {
	seconds := func(d time.Duration) int { return int(min(math.Ceil(d.Seconds()), math.MaxInt32)) }
	switch {
	case c.Rotate && in.Secret != "":
		return usageError{errors.New("--rotate generates the secret; omit it or --secret")}
	case c.RetryFor != nil && *c.RetryFor <= 0, c.Overlap != nil && *c.Overlap < 0:
		return usageError{errors.New("--retry-for must be positive, and --overlap must not be negative")}
	}
	if c.Rotate { // generated here, so that a repeated request does not rotate twice
		key := make([]byte, 24)
		rand.Read(key)
		in.Secret = "whsec_" + base64.StdEncoding.EncodeToString(key)
	}
	if c.RetryFor != nil {
		in.RetrySeconds = seconds(*c.RetryFor)
	}
	if c.Overlap != nil {
		in.OverlapSeconds = new(seconds(*c.Overlap))
	}
	return nil
}

// webhookState summarizes a webhook's delivery status.
func webhookState(x *api.Webhook) string {
	var parts []string
	if x.Disabled {
		parts = append(parts, "disabled by 410 Gone")
	}
	if x.Dead > 0 {
		parts = append(parts, fmt.Sprintf("%d dead", x.Dead))
	}
	if x.Retrying > 0 {
		parts = append(parts, fmt.Sprintf("%d retrying", x.Retrying))
	}
	if x.Failing != nil && !x.Disabled {
		parts = append(parts, fmt.Sprintf("failing since %s: %s", x.Failing.Format(time.RFC3339), x.Error))
	}
	return cmp.Or(strings.Join(parts, ", "), "ok")
}

type webhookListCmd struct {
	clusterView `embed:""`
}

func (c *webhookListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.Webhooks(ctx)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	printList(con.out, "NAME URL EVENTS LOST STATE", v.Webhooks, func(x api.Webhook) []string {
		only := withoutEmpty([]string{strings.Join(x.Events, ","), strings.Join(x.States, ","), x.FleetID, x.Action, x.Target, x.AgentID})
		return []string{x.Name, x.URL, cmp.Or(strings.Join(only, " "), "everything"), fmt.Sprint(x.Lost), webhookState(&x)}
	})
	for _, h := range v.Hosts {
		if err := say(con.out, "allowed host: %s\n", h.Host); err != nil {
			return err
		}
	}
	return nil
}

type webhookRemoveCmd struct {
	apiFlags `embed:""`
	Name     []string `arg:"" help:"Webhook names."`
}

func (c *webhookRemoveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return forEach(ctx, con, c.Name, "removed %s\n", cl.RemoveWebhook)
}

type webhookTestCmd struct {
	clusterView `embed:""`
	Name        string `arg:"" help:"Webhook name."`
}

func (c *webhookTestCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.TestWebhook(ctx, c.Name)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	if !v.Delivered {
		return fmt.Errorf("delivery to %s failed: %s", c.Name, v.Error)
	}
	return say(con.out, "%s accepted the event in %d ms\n", c.Name, v.TookMS)
}

type webhookAllowCmd struct {
	apiFlags `embed:""`
	Host     []string `arg:"" help:"Host names or IP addresses, without a port. *.example.org matches subdomains that have public addresses."`
	Remove   bool     `help:"Remove the hosts from the allowlist."`
}

func (*webhookAllowCmd) Help() string {
	return `The address is checked on each connection, after DNS resolution.

Hosts for A2A push notifications must always be on the allowlist, even if they are public, because callers choose them. So must the hosts of a fleet's own webhooks and remote agents.

A listed private host can also be a credential's origin, even that of a fleet-managed credential.

Behind an egress proxy, public hosts may need to be listed too.`
}

// Run adds hosts to the allowlist or removes them.
func (c *webhookAllowCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if c.Remove {
		return forEach(ctx, con, c.Host, "removed %s from the allowlist\n", cl.ForbidHost)
	}
	return forEach(ctx, con, c.Host, "added %s to the allowlist\n", func(ctx context.Context, host string) error {
		_, err := cl.AllowHost(ctx, host)
		return err
	})
}

type webhookFailedCmd struct {
	clusterView `embed:""`
	Name        string `arg:"" help:"Webhook name."`
}

func (*webhookFailedCmd) Help() string {
	return `The responses 400, 413, 415 and 422 make an event a dead letter after five attempts. A 410 disables the webhook, and its events wait until you run "webhook add" or "webhook redeliver".

Retry-After delays the event for up to a day. A shared rate limit also pauses the shard's other events, unless the receiver has accepted one since that event first failed.

"webhook list" and the metrics count retries and dead letters. "quorate doctor" reports dead letters, a disabled webhook, and an event that has failed for five minutes.`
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

func (*webhookRedeliverCmd) Help() string {
	return `A redelivered event gets a new retry period. It may arrive after later events of its task. It is dropped if it no longer matches the webhook's filters.

The API has GET /v1/webhooks/NAME/failed, and POST /v1/webhooks/NAME/redeliver and …/discard with event_ids or "all".`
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

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

type keyedCmd struct {
	Send   keyedSendCmd   `cmd:"" help:"Send a message to a key, and start a run if none is open."`
	Get    keyedGetCmd    `cmd:"" help:"Show a key's state, open run and unread messages."`
	Values keyedValuesCmd `cmd:"" help:"Show the values that a key's runs have published."`
	List   keyedListCmd   `cmd:"" help:"List the keys of a fleet."`
	Delete keyedDeleteCmd `cmd:"" help:"Delete the state and published values of a key."`
}

func (*keyedCmd) Help() string {
	return `A key has a state, a mailbox and at most one open run. A run is a task: its input is the state, and its result is the next state. It reads messages as signals. A key has up to 256 bytes, and its mailbox holds 256 unread messages or 16 MiB.`
}

// oneKey holds the arguments of the commands that name a key.
type oneKey struct {
	callerFlags `embed:""`
	Capability  string `arg:"" name:"action:target" help:"Capability of the keyed handler."`
	Key         string `arg:"" help:"Key, such as the ID of a user."`
	Fleet       string `help:"Fleet of the key. Default: the token's fleet, or default."`
	JSON        bool   `name:"json" help:"Print JSON."`
}

func (k *oneKey) ref() api.KeyRef {
	return api.KeyRef{FleetID: k.Fleet, Capability: k.Capability, Key: k.Key}
}

type keyedSendCmd struct {
	detailFlag `embed:""`
	oneKey     `embed:""`
	Name       string        `arg:"" help:"Name of the signal as which a run reads the message."`
	Value      *string       `arg:"" optional:"" help:"JSON, plain text, @FILE, or - for standard input. Default: null."`
	ID         keyFlag       `env:"-" name:"id" placeholder:"ID" help:"Idempotency key. Messages to one key with the same ID are delivered once."`
	Customer   customerFlag  `env:"-" placeholder:"ID" help:"Customer of the key and its later runs. It must not differ from the one that the key has."`
	StateTTL   time.Duration `env:"-" name:"state-ttl" help:"How long the state outlives the key's last run. Default: as the handler declares."`
	Wait       bool          `env:"-" xor:"reply" help:"Wait for the run that reads the message, and show it."`
	Stream     bool          `env:"-" xor:"reply" help:"Print the text that this run streams."`
}

func (*keyedSendCmd) Help() string {
	return `Rules see the message's value as the input of a task. A message that needs approval gets a run of its own, and later messages wait behind it. With --wait or --stream, the exit code is 1 unless the run completes.`
}

func (c *keyedSendCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	action, target, err := api.SplitCapability(c.Capability)
	if err != nil {
		return usageError{err}
	}
	in := api.KeyedSend{Task: api.TaskSpec{FleetID: c.Fleet, Action: action, Target: target, Customer: string(c.Customer)}, Key: c.Key, Name: c.Name,
		IdempotencyKey: string(c.ID), StateTTLSeconds: c.StateTTL.Seconds()}
	if c.Value != nil {
		if in.Value, err = readValue(*c.Value, con.in); err != nil {
			return usageError{err}
		}
	}
	receipt, err := cl.SendKeyed(ctx, in)
	switch {
	case err != nil:
		return err
	case c.Wait || c.Stream:
		err = c.printReply(ctx, con, cl, receipt.Message)
		if errors.Is(err, context.Canceled) {
			return problem(err).WithHint("the message was sent; `quorate keyed get` shows the key's open run")
		}
		return err
	case c.JSON:
		return printJSON(con.out, receipt)
	case receipt.Duplicate:
		return say(con.out, "message %s was already sent\n", receipt.Message)
	}
	return say(con.out, "sent message %s; the open run is %s\n", receipt.Message, dash(receipt.TaskID))
}

func (c *keyedSendCmd) printReply(ctx context.Context, con console, cl *client.Client, message string) (err error) {
	var reply api.KeyedReply
	done := explainWait(ctx, "the reply to message %s; `quorate keyed get` shows the open run", message)
	for !c.Stream && reply.Task == nil && err == nil {
		reply, err = cl.KeyedOutcome(ctx, c.ref(), message, time.Minute)
	}
	for reply.TaskID == "" && err == nil {
		reply, err = cl.KeyedReply(ctx, c.ref(), message, time.Minute)
	}
	done()
	if err != nil {
		return err
	}
	if c.Stream {
		stream := taskStreamCmd{oneTask: oneTask{ID: reply.TaskID, JSON: c.JSON}}
		return stream.Run(ctx, con, cl)
	}
	return showOutcome(ctx, con, cl, reply.TaskID, c.JSON, c.detailFlag)
}

type keyedGetCmd struct {
	oneKey `embed:""`
}

func (c *keyedGetCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	k, err := cl.KeyedState(ctx, c.ref())
	if err != nil || c.JSON {
		return asJSON(con, k, err)
	}
	unread := strconv.Itoa(k.Unread)
	if len(k.UnreadNames) > 0 {
		unread += " (" + short(strings.Join(k.UnreadNames, ", "), 200) + ")"
	}
	return table(con.out, "FIELD VALUE", [][]string{{"open run", dash(k.OpenTaskID)}, {"last run", dash(k.LastTaskID)},
		{"unread", unread}, {"expires", keyExpiry(&k)}, {"state", dash(text.Shown(string(k.State)))}})
}

func keyExpiry(k *api.KeyedState) string {
	if k.ExpiresAt == nil {
		return "-"
	}
	return k.ExpiresAt.Format(time.RFC3339)
}

type keyedListCmd struct {
	apiFlags   `embed:""`
	onePage    `embed:""`
	Capability string `arg:"" optional:"" name:"action:target" help:"List only this capability's keys."`
	Fleet      string `help:"Fleet of the keys. Default: the token's fleet, or default."`
}

func (c *keyedListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	page, err := cl.ListKeyed(ctx, api.KeyedFilter{FleetID: c.Fleet, Capability: c.Capability, Limit: c.Limit, Cursor: c.Cursor})
	if err != nil || c.JSON {
		return asJSON(con, page, err)
	}
	defer printNextCursor(con, page.NextCursor)
	return printList(con.out, "CAPABILITY KEY BYTES UNREAD RUN EXPIRES", page.Keys, func(k api.KeyedState) []string {
		return []string{k.Capability, k.Key, strconv.Itoa(k.StateBytes), strconv.Itoa(k.Unread), dash(k.OpenTaskID), keyExpiry(&k)}
	})
}

type keyedDeleteCmd struct {
	oneKey `embed:""`
	Erase  bool   `env:"-" help:"Also erase the key's runs, and remove the data from the nodes' files. Implies --cancel, and needs the role admin."`
	Cancel bool   `env:"-" help:"First cancel the key's unread messages and unfinished runs."`
	Reason string `env:"-" help:"Reason to record in the audit log, such as the number of an erasure request. It cannot be erased, so name no person."`
}

func (*keyedDeleteCmd) Help() string {
	return `A key with an open run is refused with key_busy, unless --cancel or --erase is given. If a cancelled run is still being rolled back, or a new message has arrived, repeat the command.`
}

func (c *keyedDeleteCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	out, err := cl.DeleteKeyed(ctx, api.KeyedDelete{FleetID: c.Fleet, Capability: c.Capability, Key: c.Key, Erase: c.Erase, Cancel: c.Cancel, Reason: c.Reason})
	switch {
	case err != nil || c.JSON:
		return asJSON(con, out, err)
	case !out.Deleted:
		return say(con.out, "%s has no key %q\n", c.Capability, c.Key)
	case out.Cancelled > 0:
		return say(con.out, "deleted %q, and cancelled %s\n", c.Key, plural(out.Cancelled, "run or unread message", "runs and unread messages"))
	}
	return say(con.out, "deleted %q\n", c.Key)
}

// valueFlags selects published values.
type valueFlags struct {
	Name string        `arg:"" optional:"" help:"Print only this value. The exit code is 1 if it is not published."`
	Wait time.Duration `env:"-" help:"Wait up to this long for a value to be published."`
}

func (f *valueFlags) show(con console, inJSON bool, read func(after uint64, wait time.Duration) (api.PublishedValues, error)) error {
	end := time.Now().Add(f.Wait)
	got, err := read(0, 0)
	pending := func() bool { return len(got.Values) == 0 && !got.Finished }
	for err == nil && pending() && time.Now().Before(end) {
		got, err = read(got.Version, time.Until(end))
	}
	switch {
	case err != nil:
		return err
	case f.Name != "" && len(got.Values) == 0:
		return fmt.Errorf("the value %q is not published; omit the name to list the values", f.Name)
	case inJSON:
		return printJSON(con.out, got)
	case f.Name != "":
		return printJSONLine(con.out, got.Values[f.Name])
	}
	return printList(con.out, "NAME VALUE", slices.Sorted(maps.Keys(got.Values)), func(name string) []string {
		return []string{name, short(string(got.Values[name]), 200)}
	})
}

type keyedValuesCmd struct {
	oneKey     `embed:""`
	valueFlags `embed:""`
}

func (c *keyedValuesCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return c.show(con, c.JSON, func(after uint64, wait time.Duration) (api.PublishedValues, error) {
		return cl.KeyedValues(ctx, c.ref(), c.Name, after, wait)
	})
}

type taskValuesCmd struct {
	oneTask    `embed:""`
	valueFlags `embed:""`
}

func (c *taskValuesCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return c.show(con, c.JSON, func(after uint64, wait time.Duration) (api.PublishedValues, error) {
		return cl.TaskValues(ctx, c.ID, c.Name, after, wait)
	})
}

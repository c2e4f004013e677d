package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/hook"
	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/api/workspace"
	"github.com/quorate/quorate/node/client"
)

type handoffCmd struct {
	Give     handoffGiveCmd     `cmd:"" help:"Offer a running task and its context to another agent or a person."`
	Inbox    handoffInboxCmd    `cmd:"" help:"List the handoffs of unfinished tasks."`
	Accept   handoffAcceptCmd   `cmd:"" help:"Accept an offered task."`
	Refuse   handoffRefuseCmd   `cmd:"" help:"Decline an offered task. The sender keeps it."`
	Withdraw handoffWithdrawCmd `cmd:"" help:"Withdraw an offer that you made."`
}

// heldFlags identify a lease on a task.
type heldFlags struct {
	AgentID string `name:"agent-id" env:"-" help:"Agent that holds the task. Default: the current agent for its own task, otherwise the current holder."`
	Epoch   uint64 `env:"-" help:"Epoch of the lease. Default: the current agent's epoch for its own task, otherwise the latest."`
}

// holderTimeout is how long to wait for a new shard leader to learn who holds a task.
const holderTimeout = 5 * time.Second

// fill sets the agent ID and epoch if their flags were omitted. When called from a command that an agent
// runs for this task, it uses the lease that the command started with, even if that lease has expired.
func (f *heldFlags) fill(ctx context.Context, cl *client.Client, task string) error {
	if task == os.Getenv("QUORATE_TASK_ID") {
		epoch, _ := strconv.ParseUint(os.Getenv("QUORATE_EPOCH"), 10, 64) // if this yields 0, the epoch is looked up below
		f.AgentID, f.Epoch = cmp.Or(f.AgentID, os.Getenv("QUORATE_AGENT_ID")), cmp.Or(f.Epoch, epoch)
	}
	if f.AgentID != "" && f.Epoch != 0 {
		return nil
	}
	t, err := cl.Task(ctx, task, 0)
	defer explainWait(ctx, "an agent to lease task %s", task)()
	for end := time.Now().Add(holderTimeout); err == nil && f.AgentID+t.AgentID == "" && t.CompletedAt == nil && time.Now().Before(end) && ctxtime.Sleep(ctx, holderTimeout/20); {
		t, err = cl.Task(ctx, task, 0)
	}
	if err != nil {
		return err
	}
	if f.AgentID+t.AgentID == "" && t.CompletedAt == nil {
		return usageError{fmt.Errorf("no agent holds task %s (%s:%s), which is %s; a capable agent can take it without a handoff", task, t.Action, t.Target, t.State)}
	}
	f.AgentID = cmp.Or(f.AgentID, t.AgentID)
	f.Epoch = cmp.Or(f.Epoch, t.Epoch)
	return nil
}

type handoffGiveCmd struct {
	apiFlags    `embed:""`
	To          string `arg:"" optional:"" help:"Receiving agent. Default: the best-ranked agent that accepts handoffs."`
	Person      string `env:"-" placeholder:"NAME" help:"Offer the task to this person instead of an agent."`
	Capability  string `env:"-" placeholder:"ACTION:TARGET" help:"Offer the task to the best-ranked agent that has this capability and accepts handoffs."`
	TaskID      string `name:"task-id" required:"" task:"" help:"Task ID. Inside an agent's command, it defaults to that command's task."`
	heldFlags   `embed:""`
	Description string        `env:"-" help:"Description of the work."`
	Decision    []string      `sep:"none" env:"-" help:"A decision made so far and its reason. Repeatable."`
	Pitfall     []string      `sep:"none" env:"-" help:"A problem encountered so far. Repeatable."`
	Pending     []string      `sep:"none" env:"-" help:"A remaining step. Repeatable."`
	Tool        []string      `env:"-" help:"Tools that the receiver's manifest must list."`
	Context     string        `env:"-" help:"Handoff context: JSON, @FILE, or - for standard input. The other flags add to it. Default: the context saved by a coding agent's hook."`
	Within      time.Duration `help:"Time limit for the receiver to respond. Default: as long as the task is held."`
	Wait        bool          `help:"Wait for the response, and exit with 1 unless the offer is accepted."`
	JSON        bool          `name:"json" help:"Print JSON."`
}

func (*handoffGiveCmd) Help() string {
	return `An offer names an agent (to_agent in the API), a person (to_person) or a capability (to_capability), by default the task's own. People do not renew leases, so their lease lasts a day.

For a capability, the receiver is the best-ranked agent that has it and takes handoffs. If that agent refuses or does not respond within 30 s, the offer goes to the next best.

The receiving agent must be healthy and have the task's capability. Its manifest must list every tool in the context's tools_required.

If no agent responds, the sender continues with the task. If the sender's lease expires first, the next agent to get the task also gets the handoff context. Once a task has been offered, its lease is replicated at every guarantee level.`
}

func (c *handoffGiveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	o, err := c.offer(con.in)
	if err != nil {
		return usageError{err}
	}
	release, err := c.holdStopped(ctx, cl, c.TaskID)
	if err != nil {
		return err
	}
	if err := c.fill(ctx, cl, c.TaskID); err != nil {
		return err
	}
	o.AgentID, o.Epoch = c.AgentID, c.Epoch
	if c.Context == "" {
		if err := mergeSavedPack(ctx, cl, c.TaskID, &o.Context); err != nil {
			release()
			return err
		}
	}
	h, err := cl.Offer(ctx, o)
	if err != nil {
		release()
	}
	defer explainWait(ctx, "the recipient to accept or refuse handoff %s", h.HandoffID)()
	for err == nil && c.Wait && h.Open() && ctx.Err() == nil {
		h, err = cl.Handoff(ctx, h.HandoffID, time.Minute)
	}
	if err := showHandoff(con, h, err, c.JSON); err != nil {
		return err
	}
	if c.Wait && h.State != api.HandoffAccepted {
		return api.Errorf(409, 4, "not_accepted", api.RetryNo, "handoff %s is %s: %s", h.HandoffID, h.State, h.Reason)
	}
	return nil
}

func (c *handoffGiveCmd) offer(in io.Reader) (o api.Offer, err error) {
	o = api.Offer{TaskID: c.TaskID, ToAgent: c.To, ToPerson: c.Person, ToCapability: c.Capability, AnswerWithin: c.Within.Seconds()}
	b, err := readInput("--context", c.Context, in)
	if err != nil {
		return o, err
	}
	if len(b) > 0 {
		if e := text.Decode(b, &o.Context); e != nil {
			return o, errors.New("--context: " + e.Detail)
		}
	}
	p := &o.Context
	p.Description, p.Tools = cmp.Or(c.Description, p.Description), append(p.Tools, c.Tool...)
	if len(c.Decision)+len(c.Pitfall)+len(c.Pending) > 0 {
		if p.Memory == nil {
			p.Memory = new(api.PackMemory)
		}
		p.Memory.Decisions = append(p.Memory.Decisions, notes(c.Decision)...)
		p.Memory.Pitfalls = append(p.Memory.Pitfalls, notes(c.Pitfall)...)
		p.Memory.Pending = append(p.Memory.Pending, notes(c.Pending)...)
	}
	return o, nil
}

func notes(list []string) (out []api.Note) {
	for _, s := range list {
		out = append(out, api.Note(s))
	}
	return out
}

// showHandoff prints the result of a request that returns a handoff.
func showHandoff(con console, h api.Handoff, err error, wantJSON bool) error {
	if err != nil || wantJSON {
		return asJSON(con, h, err)
	}
	line := fmt.Sprintf("%s  %s  %s to %s", h.HandoffID, h.State, h.From, h.To)
	if h.Reason != "" {
		line += ": " + h.Reason
	}
	return say(con.out, "%s\n", line)
}

type handoffInboxCmd struct {
	apiFlags `embed:""`
	For      string `placeholder:"NAME" help:"Filter by sender or receiver (an agent or a person)."`
	Task     string `placeholder:"ID" task:"" help:"List all recorded handoffs of this task."`
	State    string `help:"Filter by state: offered, queued, accepted, refused, withdrawn or ended."`
	Limit    int    `default:"100" help:"Maximum number of results, from 1 to 1000."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

func (c *handoffInboxCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	l, err := cl.Handoffs(ctx, api.HandoffFilter{TaskID: c.Task, AgentID: c.For, State: c.State, Limit: c.Limit})
	if err != nil || c.JSON {
		return asJSON(con, l, err)
	}
	printList(con.out, "HANDOFF STATE CAPABILITY FROM TO AGE REASON", l.Handoffs, func(h api.Handoff) []string {
		return []string{h.HandoffID, h.State, h.Capability, h.From, h.To, ago(&h.OfferedAt), short(h.Reason, 60)}
	})
	if l.More {
		say(con.err, "more results are available; use --limit %d\n", min(10*c.Limit, api.MaxPage))
	}
	return nil
}

// replyFlags identify a handoff and the agent or person responding to it.
type replyFlags struct {
	apiFlags `embed:""`
	ID       string `arg:"" help:"Handoff ID."`
	AgentID  string `name:"agent-id" help:"Respond as this agent instead of as a person."`
	By       string `env:"QUORATE_ACTOR" help:"Respond as this person. Default: the current user."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

func (c *replyFlags) reply(reason string) api.HandoffReply {
	if c.AgentID != "" {
		return api.HandoffReply{AgentID: c.AgentID, Reason: reason}
	}
	return api.HandoffReply{Person: cmp.Or(c.By, logins.User()), Reason: reason}
}

type handoffAcceptCmd struct {
	replyFlags `embed:""`
	Later      bool          `help:"Queue the handoff to accept later. The sender keeps working until then."`
	Lease      time.Duration `help:"Lease duration when accepting as a person. Default: one day."`
}

func (*handoffAcceptCmd) Help() string {
	return `An agent with "takes_handoffs": true in its manifest accepts offers automatically with its next request for work. The lease contains the context in "handoff".

Other agents read their inbox and respond with "accept", or with "refuse" and a reason.

"accept" with "queue": true queues the task for later. An agent at its concurrency limit queues it automatically.

The task's reservations pass directly to the receiver with a higher epoch, and queued ones keep their place. The response to "accept" lists them in "reservations".`
}

// Run accepts an offer and prints the task and its handoff context.
func (c *handoffAcceptCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	r := c.reply("")
	r.Queue, r.LeaseSeconds = c.Later, c.Lease.Seconds()
	got, err := cl.AcceptHandoff(ctx, c.ID, r)
	if err != nil || c.JSON {
		return asJSON(con, got, err)
	}
	if got.Task == nil {
		return say(con.out, "%s  %s: accept it again when you are ready\n", got.HandoffID, got.State)
	}
	l := got.Task
	say(con.out, "%-11s %s\n%-11s %s\n%-11s %d\n", "task", l.TaskID, "capability", l.Action+":"+l.Target, "epoch", l.Epoch)
	for _, f := range []struct{ name, value string }{{"description", l.Description}, {"input", string(l.Input)}} {
		if f.value != "" {
			say(con.out, "%-11s %s\n", f.name, short(f.value, 200))
		}
	}
	showPack(con, l.Handoff)
	return say(con.err, "to finish: quorate task complete %s --agent-id %s --epoch %d --result JSON\n", l.TaskID, r.AgentID+r.Person, l.Epoch)
}

// showPack prints a handoff context and its author.
func showPack(con console, handoff *api.Told) {
	if handoff == nil {
		return
	}
	p, err := handoff.Pack()
	if err != nil {
		return // the context is in a newer format; --json can still show it
	}
	say(con.out, "%s wrote:\n", handoff.WrittenBy)
	row := func(name, value string) {
		if value != "" {
			say(con.out, "  %-9s %s\n", name, value)
		}
	}
	row("task", p.Description)
	row("workspace", p.Workspace)
	row("state", string(p.Snapshot))
	if m := p.Memory; m != nil {
		for _, part := range []struct {
			name string
			list []api.Note
		}{{"decided", m.Decisions}, {"pitfall", m.Pitfalls}, {"pending", m.Pending}} {
			for _, n := range part.list {
				row(part.name, string(n))
			}
		}
	}
	row("tools", strings.Join(p.Tools, ", "))
	for _, n := range p.Checklist {
		row("check", string(n))
	}
}

type handoffRefuseCmd struct {
	replyFlags `embed:""`
	Reason     string `help:"Reason shown to the sender."`
}

func (c *handoffRefuseCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	h, err := cl.RefuseHandoff(ctx, c.ID, c.reply(c.Reason))
	return showHandoff(con, h, err, c.JSON)
}

type handoffWithdrawCmd struct {
	replyFlags `embed:""`
}

// Run withdraws a handoff offer. Without --agent-id it acts as the agent that made the offer.
func (c *handoffWithdrawCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if c.AgentID == "" {
		h, err := cl.Handoff(ctx, c.ID, 0)
		if err != nil {
			return err
		}
		c.AgentID = h.From
	}
	h, err := cl.WithdrawHandoff(ctx, c.ID, c.reply(""))
	return showHandoff(con, h, err, c.JSON)
}

// taskEndCmd holds the flags for ending an attempt manually, outside agent run.
type taskEndCmd struct {
	oneTask   `embed:""`
	heldFlags `embed:""`
	Result    string `env:"-" help:"Task result: JSON, @FILE, or - for standard input."`
}

type taskCompleteCmd struct {
	taskEndCmd `embed:""`
}

func (c *taskCompleteCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return c.end(ctx, con, cl, api.Settlement{Verdict: "complete"})
}

type taskFailCmd struct {
	taskEndCmd `embed:""`
	Error      string `env:"-" help:"Error message."`
	NoRetry    bool   `help:"Fail the task permanently, without further attempts."`
	NotDone    bool   `env:"-" xor:"effect" help:"The effect certainly did not happen, so an exactly_once task needs no verification."`
	InDoubt    bool   `env:"-" xor:"effect" help:"The effect may have happened."`
}

func (c *taskFailCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	s := api.Settlement{Verdict: api.VerdictFail, Error: c.Error, NoRetry: c.NoRetry, NotDone: c.NotDone}
	if c.InDoubt {
		s.Verdict = api.VerdictUnknown
	}
	return c.end(ctx, con, cl, s)
}

func (c *taskEndCmd) end(ctx context.Context, con console, cl *client.Client, s api.Settlement) error {
	result, err := readInput("--result", c.Result, con.in)
	if err != nil {
		return usageError{err}
	}
	if err := c.fill(ctx, cl, c.ID); err != nil {
		return err
	}
	s.TaskID, s.Epoch, s.Result = c.ID, c.Epoch, json.RawMessage(result)
	v, err := cl.Settle(ctx, c.AgentID, []api.Settlement{s})
	if err != nil {
		return err
	}
	if v[0].Error != nil {
		return v[0].Error
	}
	if v[0].Reason != "" {
		say(con.err, "the result was rejected: %s\n", v[0].Reason)
	}
	t, err := cl.Task(ctx, c.ID, 0)
	return showTask(con, t, err, c.JSON)
}

// mergeSavedPack merges the handoff context from the task's checkpoint into p. A coding agent's hook
// saves that context, so a person can hand off the work of an agent that has stopped.
func mergeSavedPack(ctx context.Context, cl *client.Client, task string, p *api.Pack) error {
	t, err := cl.Task(ctx, task, 0)
	if saved, ok := workspace.Saved(t.Checkpoint); ok { // any other checkpoint is passed unchanged to the task's next holder
		*p = workspace.ForOffer(*p, hook.Refresh(ctx, saved))
	}
	return err
}

// holdStopped leases a session task whose agent has stopped, for example at its usage limit, because only a
// holder can offer a task. The holder is a new agent that is named after the session. The returned function
// gives the task back, and does nothing if holdStopped took none.
func (f *heldFlags) holdStopped(ctx context.Context, cl *client.Client, task string) (undo func(), err error) {
	undo = func() {}
	if f.AgentID != "" {
		return undo, nil
	}
	t, err := cl.Task(ctx, task, 0)
	if _, saved := workspace.Saved(t.Checkpoint); err != nil || !saved || t.Action != workspace.Action || !slices.Contains([]string{"ready", "submitted"}, t.State) {
		return undo, err
	}
	id := t.Checkpoint.AgentID + "-stopped"
	if _, err := cl.Register(ctx, api.Manifest{AgentID: id, Description: "holds a stopped session's task for a handoff", FleetID: t.FleetID,
		Capabilities: []api.Capability{{Action: t.Action, Target: t.Target}}}); err != nil {
		return undo, err
	}
	got, err := cl.Lease(ctx, api.LeaseRequest{AgentID: id, Max: 1, WaitSeconds: holderTimeout.Seconds()})
	if err != nil || len(got.Tasks) == 0 { // another agent may have taken it
		return undo, err
	}
	l := &got.Tasks[0]
	undo = func() { // after a failure, the lease expires
		_, _ = cl.Settle(ctx, id, []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: api.VerdictRelease, NotDone: true, Error: t.LastError}})
	}
	if l.TaskID != task {
		undo()
		return func() {}, fmt.Errorf("task %s is queued behind task %s of the same session; hand off that one", task, l.TaskID)
	}
	f.AgentID, f.Epoch = id, l.Epoch
	return undo, nil
}

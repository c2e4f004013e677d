package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

type handoffCmd struct {
	Give     handoffGiveCmd     `cmd:"" help:"Offer a held task to another agent or a person, with what the next holder has to know."`
	Inbox    handoffInboxCmd    `cmd:"" help:"List offers, and what became of them, of tasks that have not ended."`
	Accept   handoffAcceptCmd   `cmd:"" help:"Accept an offered task."`
	Refuse   handoffRefuseCmd   `cmd:"" help:"Leave an offered task with its sender."`
	Withdraw handoffWithdrawCmd `cmd:"" help:"Take an offer back, as its sender."`
}

// heldFlags say which lease of a task is meant.
type heldFlags struct {
	AgentID string `name:"agent-id" env:"-" help:"Who holds the task; default who the cluster says, for its own task an agent's command."`
	Epoch   uint64 `env:"-" help:"Of its lease; default the present one, for its own task that of the agent's command."`
}

// holderKnown is how long a shard's new leader may take to hear who has its tasks.
const holderKnown = 5 * time.Second

// fill asks for what was not given. An agent's command means the lease that it was
// started with, also after that is over.
func (f *heldFlags) fill(ctx context.Context, cl *client.Client, task string) error {
	if task == os.Getenv("QUORATE_TASK_ID") {
		epoch, _ := strconv.ParseUint(os.Getenv("QUORATE_EPOCH"), 10, 64) // 0: asked for below
		f.AgentID, f.Epoch = cmp.Or(f.AgentID, os.Getenv("QUORATE_AGENT_ID")), cmp.Or(f.Epoch, epoch)
	}
	if f.AgentID != "" && f.Epoch != 0 {
		return nil
	}
	t, err := cl.Task(ctx, task, 0)
	for end := time.Now().Add(holderKnown); err == nil && f.AgentID+t.AgentID == "" && t.CompletedAt == nil && time.Now().Before(end) && ctx.Err() == nil; {
		select {
		case <-time.After(holderKnown / 20): // the cluster gives no event for it
		case <-ctx.Done():
		}
		t, err = cl.Task(ctx, task, 0)
	}
	if err != nil {
		return err
	}
	if f.AgentID+t.AgentID == "" && t.CompletedAt == nil {
		return usageError{fmt.Errorf("nobody has task %s (%s:%s), it is %s: who can do it gets it without a handoff", task, t.Action, t.Target, t.State)}
	}
	f.AgentID = cmp.Or(f.AgentID, t.AgentID)
	f.Epoch = cmp.Or(f.Epoch, t.Epoch)
	return nil
}

type handoffGiveCmd struct {
	apiFlags    `embed:""`
	To          string `arg:"" optional:"" help:"Agent to ask; default the best that takes handoffs."`
	Person      string `env:"-" placeholder:"NAME" help:"Ask a person instead."`
	Capability  string `env:"-" placeholder:"ACTION:TARGET" help:"Ask the best agent that can do this, and takes handoffs."`
	TaskID      string `name:"task-id" required:"" help:"Which task; an agent's command finds its own in the environment."`
	heldFlags   `embed:""`
	Description string        `env:"-" help:"What is to be done."`
	Decision    []string      `sep:"none" env:"-" help:"What was decided, and why; may be repeated."`
	Pitfall     []string      `sep:"none" env:"-" help:"What went wrong; may be repeated."`
	Pending     []string      `sep:"none" env:"-" help:"What is left to do; may be repeated."`
	Tool        []string      `env:"-" help:"What the next holder needs, by its manifest."`
	Context     string        `env:"-" help:"The whole pack as JSON, @FILE, or - for standard input; default what a coding agent's hook has saved. The other options are added."`
	Within      time.Duration `help:"How long the receiver has to answer; default as long as the task is held."`
	Wait        bool          `help:"Wait for the answer; exit 1 unless it is accepted."`
	JSON        bool          `name:"json" help:"Print JSON."`
}

// Run offers a task.
func (c *handoffGiveCmd) Run(ctx context.Context, con console) error {
	o, err := c.offer(con.in)
	if err != nil {
		return usageError{err}
	}
	cl, err := c.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := c.fill(ctx, cl, c.TaskID); err != nil {
		return err
	}
	o.AgentID, o.Epoch = c.AgentID, c.Epoch
	if c.Context == "" {
		if err := savedPack(ctx, cl, c.TaskID, &o.Context); err != nil {
			return err
		}
	}
	h, err := cl.Offer(ctx, o)
	for err == nil && c.Wait && h.Open() && ctx.Err() == nil {
		h, err = cl.Handoff(ctx, h.HandoffID, time.Minute)
	}
	if err != nil {
		return err
	}
	if err := showHandoff(con, h, c.JSON); err != nil {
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

// savedPack adds what the holder has saved for the next one, as the hook of coding agents
// does: who hands over for an agent that can't speak any more knows less than that.
func savedPack(ctx context.Context, cl *client.Client, task string, p *api.Pack) error {
	t, err := cl.Task(ctx, task, 0)
	saved, ok := packOf(t.Checkpoint)
	if err != nil || !ok { // a checkpoint of another kind goes to the next holder as it is
		return err
	}
	p.Description, p.Workspace, p.Snapshot = cmp.Or(p.Description, saved.Description), saved.Workspace, saved.Snapshot
	if m := p.Memory; m != nil {
		saved.Memory.Decisions = append(saved.Memory.Decisions, m.Decisions...)
		saved.Memory.Pitfalls = append(saved.Memory.Pitfalls, m.Pitfalls...)
		saved.Memory.Pending = append(saved.Memory.Pending, m.Pending...)
	}
	p.Memory = saved.Memory
	return nil
}

func notes(list []string) (out []api.Note) {
	for _, s := range list {
		out = append(out, api.Note(s))
	}
	return out
}

func showHandoff(con console, h api.Handoff, asJSON bool) error {
	if asJSON {
		return printJSON(con.out, h)
	}
	line := fmt.Sprintf("%s  %s  %s to %s", h.HandoffID, h.State, h.From, h.To)
	if h.Reason != "" {
		line += ": " + h.Reason
	}
	return say(con.out, "%s\n", line)
}

type handoffInboxCmd struct {
	apiFlags `embed:""`
	For      string `placeholder:"NAME" help:"Only of this agent or person, as sender or receiver."`
	Task     string `placeholder:"ID" help:"All that this task remembers."`
	State    string `help:"offered, queued, accepted, refused, withdrawn or ended."`
	Limit    int    `default:"100" help:"1 to 1000."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

// Run lists handoffs.
func (c *handoffInboxCmd) Run(ctx context.Context, con console) error {
	l, err := ask(c.apiFlags, func(cl *client.Client) (api.HandoffList, error) {
		return cl.Handoffs(ctx, api.HandoffFilter{TaskID: c.Task, AgentID: c.For, State: c.State, Limit: c.Limit})
	})
	if err != nil || c.JSON {
		return asJSON(con, l, err)
	}
	var rows [][]string
	for _, h := range l.Handoffs {
		rows = append(rows, []string{h.HandoffID, h.State, h.Capability, h.From, h.To, ago(&h.OfferedAt), short(h.Reason, 60)})
	}
	table(con.out, "HANDOFF STATE CAPABILITY FROM TO AGE REASON", rows)
	if l.More {
		say(con.err, "there are more: --limit %d\n", min(10*c.Limit, api.MaxPage))
	}
	return nil
}

// replyFlags say who answers an offer.
type replyFlags struct {
	apiFlags `embed:""`
	ID       string `arg:"" help:"Handoff ID."`
	AgentID  string `name:"agent-id" help:"Answer as this agent; default as the person that --by names."`
	By       string `env:"QUORATE_ACTOR" help:"Who answers; default the user's name."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

func (c *replyFlags) reply(reason string) api.HandoffReply {
	if c.AgentID != "" {
		return api.HandoffReply{AgentID: c.AgentID, Reason: reason}
	}
	return api.HandoffReply{Person: cmp.Or(c.By, whoami()), Reason: reason}
}

type handoffAcceptCmd struct {
	replyFlags `embed:""`
	Later      bool          `help:"Only say that it will be taken: the sender goes on until then."`
	Lease      time.Duration `help:"As a person: how long to have the task; default a day."`
}

// Run accepts an offer, and shows what is to be done.
func (c *handoffAcceptCmd) Run(ctx context.Context, con console) error {
	r := c.reply("")
	r.Queue, r.LeaseSeconds = c.Later, c.Lease.Seconds()
	got, err := ask(c.apiFlags, func(cl *client.Client) (api.HandoffTaken, error) { return cl.AcceptHandoff(ctx, c.ID, r) })
	if err != nil || c.JSON {
		return asJSON(con, got, err)
	}
	if got.Task == nil {
		return say(con.out, "%s  %s: take it again later\n", got.HandoffID, got.State)
	}
	l := got.Task
	say(con.out, "%-11s %s\n%-11s %s\n%-11s %d\n", "task", l.TaskID, "capability", l.Action+":"+l.Target, "epoch", l.Epoch)
	for _, f := range []struct{ name, value string }{{"description", l.Description}, {"input", string(l.Input)}} {
		if f.value != "" {
			say(con.out, "%-11s %s\n", f.name, short(f.value, 200))
		}
	}
	showPack(con, l.Handoff)
	return say(con.err, "to end it:  quorate task complete %s --agent-id %s --epoch %d --result JSON\n", l.TaskID, r.AgentID+r.Person, l.Epoch)
}

// showPack prints what the sender wrote, and who that was.
func showPack(con console, told *api.Told) {
	if told == nil {
		return
	}
	p, err := told.Pack()
	if err != nil {
		return // of a later release; --json has it
	}
	say(con.out, "%s wrote:\n", told.WrittenBy)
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
	Reason     string `help:"Why."`
}

// Run refuses an offer.
func (c *handoffRefuseCmd) Run(ctx context.Context, con console) error {
	h, err := ask(c.apiFlags, func(cl *client.Client) (api.Handoff, error) { return cl.RefuseHandoff(ctx, c.ID, c.reply(c.Reason)) })
	if err != nil {
		return err
	}
	return showHandoff(con, h, c.JSON)
}

type handoffWithdrawCmd struct {
	replyFlags `embed:""`
}

// Run takes an offer back. Without a name it does so as whoever made it.
func (c *handoffWithdrawCmd) Run(ctx context.Context, con console) error {
	h, err := ask(c.apiFlags, func(cl *client.Client) (api.Handoff, error) {
		if c.AgentID == "" {
			h, err := cl.Handoff(ctx, c.ID, 0)
			if err != nil {
				return h, err
			}
			c.AgentID = h.From
		}
		return cl.WithdrawHandoff(ctx, c.ID, c.reply(""))
	})
	if err != nil {
		return err
	}
	return showHandoff(con, h, c.JSON)
}

// taskEndCmd ends a held task, for people and for agents that run already.
type taskEndCmd struct {
	oneTask   `embed:""`
	heldFlags `embed:""`
	Result    string `env:"-" help:"JSON, @FILE, or - for standard input."`
}

type taskCompleteCmd struct {
	taskEndCmd `embed:""`
}

// Run completes a task.
func (c *taskCompleteCmd) Run(ctx context.Context, con console) error {
	return c.end(ctx, con, api.Settlement{Verdict: "complete"})
}

type taskFailCmd struct {
	taskEndCmd `embed:""`
	Error      string `env:"-" help:"Why."`
	NoRetry    bool   `help:"Another attempt would not help."`
	NotDone    bool   `env:"-" xor:"effect" help:"The effect certainly did not happen, so an exactly_once task needs no verification."`
	InDoubt    bool   `env:"-" xor:"effect" help:"The effect may have happened."`
}

// Run fails a task.
func (c *taskFailCmd) Run(ctx context.Context, con console) error {
	s := api.Settlement{Verdict: api.VerdictFail, Error: c.Error, NoRetry: c.NoRetry, NotDone: c.NotDone}
	if c.InDoubt {
		s.Verdict = api.VerdictUnknown
	}
	return c.end(ctx, con, s)
}

func (c *taskEndCmd) end(ctx context.Context, con console, s api.Settlement) error {
	result, err := readInput("--result", c.Result, con.in)
	if err != nil {
		return usageError{err}
	}
	return c.show(con, func(cl *client.Client) (api.Task, error) {
		if err := c.fill(ctx, cl, c.ID); err != nil {
			return api.Task{}, err
		}
		s.TaskID, s.Epoch, s.Result = c.ID, c.Epoch, json.RawMessage(result)
		v, err := cl.Settle(ctx, c.AgentID, []api.Settlement{s})
		if err != nil {
			return api.Task{}, err
		}
		if v[0].Error != nil {
			return api.Task{}, v[0].Error
		}
		return cl.Task(ctx, c.ID, 0)
	})
}

package mcp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/workspace"
	"github.com/quorate/quorate/node/internal/collab/reserve"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/server/limiter"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/dispatch"
	"github.com/quorate/quorate/node/internal/work/handoff"
	"github.com/quorate/quorate/node/internal/work/tasks"
	"github.com/quorate/quorate/sched"
)

const (
	// knownTaskWait is the minimum wait for a task that is known to be queued. The task may be queued on
	// another node, or briefly delayed after its release.
	knownTaskWait = 5 * time.Second
	// minWait is the minimum wait for any other task. It lets the other nodes announce their queues.
	minWait = 250 * time.Millisecond
)

var queuedStates = []string{"ready", "submitted"}

type claimArgs struct {
	Me     string   `json:"me"`
	TaskID string   `json:"task_id"`
	Can    []string `json:"can"`
	Wait   int      `json:"wait"`
}

// claim returns, in this order: a handoff offered to the agent, a task whose earlier delivery may have been
// lost, or a queued task.
func (s *server) claim(ctx context.Context, in *claimArgs) (any, error) {
	switch held := relayOf(ctx).Task; {
	case in.Me == "":
		return nil, problem.AgentIDMissing("me is required: choose an agent name and use it in every call")
	case in.Wait < 0:
		return nil, problem.BadParameter.Errorf("wait %d is negative: use 0 to 45 seconds", in.Wait)
	case held != "":
		return toolOutput{TaskID: held, Next: "your runner holds this task for you and reports its outcome: do the work and exit"}, nil
	}
	var want *api.Task
	if in.TaskID != "" {
		t, err := tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: in.TaskID})
		if err != nil {
			return nil, err
		}
		want = &t
	}
	me, err := s.registered(ctx, in, want)
	if err != nil {
		return nil, err
	}
	if out, err := s.acceptOffer(ctx, in, want, 0); out != nil || err != nil {
		return out, err
	}
	if want != nil {
		return s.claimByID(ctx, in, &me, want)
	}
	// Redeliver an assigned task, in case the client disconnected before it received the response.
	held, err := tasks.ListOp.Call(ctx, s.table, api.TaskFilter{AgentID: in.Me, States: []string{"assigned"}, Limit: maxRows})
	if err != nil {
		return nil, err
	}
	for i := range held.Tasks {
		t := &held.Tasks[i]
		if t.Checkpoint == nil || t.Checkpoint.Epoch != t.Epoch { // a task with a checkpoint under this lease is in use, for example by a coding agent's hook
			return s.claimAgain(ctx, t)
		}
	}
	return s.claimQueued(ctx, in, &me)
}

// registered returns the calling agent, after registering the capabilities that the call names. A coding
// agent's session keeps its workspace and its capability to receive handoffs.
func (s *server) registered(ctx context.Context, in *claimArgs, want *api.Task) (api.Agent, error) {
	me, err := directory.GetOp.Call(ctx, s.table, in.Me)
	known := err == nil
	if !known && problem.From(err).Code != problem.NoAgent("").Code {
		return me, err
	}
	m := api.Manifest{AgentID: in.Me, Description: claimantDescription, Handoffs: true, Metadata: adminMark(api.CallerOf(ctx))}
	for _, can := range in.Can {
		action, target, err := capability(can)
		if err != nil {
			return me, err
		}
		m.Capabilities = append(m.Capabilities, api.Capability{Action: action, Target: target})
	}
	session := workspace.Of(me.Metadata).Repository != ""
	if want != nil && len(in.Can) == 0 && (!known || session && !sched.Matches(capabilitiesOf(&me.Manifest), want.Action+":"+want.Target)) {
		m.Capabilities = append(slices.Clone(me.Capabilities), api.Capability{Action: want.Action, Target: want.Target})
	}
	if len(m.Capabilities) == 0 {
		me.AgentID = in.Me
		return me, nil
	}
	if session {
		m.Description, m.Metadata = me.Description, me.Metadata
		if !slices.Contains(capabilitiesOf(&m), workspace.Action+":*") {
			m.Capabilities = append(m.Capabilities, api.Capability{Action: workspace.Action, Target: "*"})
		}
	}
	return directory.RegisterOp.Call(ctx, s.table, m)
}

func capabilitiesOf(m *api.Manifest) (list []string) {
	for _, c := range m.Capabilities {
		list = append(list, c.Action+":"+c.Target)
	}
	return list
}

// acceptOffer accepts the oldest handoff offered to the agent, or the offer of want. If there is none, it
// waits that long for one, and then returns nil.
func (s *server) acceptOffer(ctx context.Context, in *claimArgs, want *api.Task, wait time.Duration) (any, error) {
	q, end := handoff.InboxInput{ID: in.Me}, time.Now().Add(wait)
	for {
		box, err := handoff.InboxOp.Call(ctx, s.table, q)
		if err != nil {
			if problem.From(err).Code == problem.NoAgent("").Code {
				return nil, nil // the lease call reports this with a remedy
			}
			return nil, err
		}
		offers, err := s.offersIn(ctx, in.Me, box)
		if err != nil {
			return nil, err
		}
		var refusal error
		for _, h := range offers {
			if want != nil && h.TaskID != want.TaskID {
				continue
			}
			out, err := s.accept(ctx, in.Me, h)
			if out != nil || err != nil && problem.From(err).Retry != api.RetryNo {
				return out, err
			}
			refusal = errors.Join(refusal, err) // one unusable offer must not hide other work
		}
		if want != nil && refusal != nil {
			return nil, refusal
		}
		if q.Seen, q.Wait = box.Seen, time.Until(end); q.Wait <= 0 || ctx.Err() != nil {
			return nil, nil
		}
		limiter.StopTracking(ctx)
	}
}

// offersIn returns the open offers to an agent. Unread messages can fill an inbox's page, so it then lists
// the offers separately.
func (s *server) offersIn(ctx context.Context, me string, box api.Inbox) (offers []*api.Handoff, err error) {
	var all api.HandoffList
	if box.More {
		all, err = handoff.ListOp.Call(ctx, s.table, api.HandoffFilter{AgentID: me, Limit: api.MaxPage})
	}
	for _, m := range box.Messages {
		if m.Handoff != nil && !box.More {
			all.Handoffs = append(all.Handoffs, *m.Handoff)
		}
	}
	for i := range all.Handoffs {
		if h := &all.Handoffs[i]; h.To == me && h.Open() && !h.Person {
			offers = append(offers, h)
		}
	}
	return offers, err
}

// accept accepts an offer and delivers its task. It returns nil if the agent is at its task limit.
func (s *server) accept(ctx context.Context, me string, h *api.Handoff) (any, error) {
	got, err := handoff.AcceptOp.Call(ctx, s.table, ops.ID(h.HandoffID, api.HandoffReply{AgentID: me}))
	if err != nil || got.Task == nil {
		return nil, err
	}
	if w := workspace.Of(got.Task.Input); got.Task.Action == workspace.Action && w.Repository != "" {
		s.releaseSender(ctx, h, w)
		s.moveReservations(ctx, me, h, w.Repository)
	}
	return s.deliver(ctx, me, got.Task, toolOutput{})
}

// releaseSender releases the files that a session reserved with reserve_files before it handed off its work.
// They belong to no task, so the handoff does not transfer them. After a failure they expire.
func (s *server) releaseSender(ctx context.Context, h *api.Handoff, w workspace.Workspace) {
	service, err := ops.Service[*reserve.Reserve](s.table)
	if err != nil {
		return
	}
	page, _ := service.Reservations(ctx, api.ReservationFilter{FleetID: h.FleetID, AgentID: h.From, Repository: w.Repository, Limit: api.MaxPage})
	for i := range page.Reservations {
		if r := &page.Reservations[i]; r.TaskID == "" {
			_ = service.Release(ctx, r.ReservationID, h.From, "the work was handed off")
		}
	}
}

// claimByID leases one particular task.
func (s *server) claimByID(ctx context.Context, in *claimArgs, me *api.Agent, t *api.Task) (any, error) {
	do := t.Action + ":" + t.Target
	switch w := workspace.Of(me.Metadata); {
	case t.AgentID == in.Me && !t.SelfLeased && (t.State == "assigned" || t.State == "running"):
		return s.claimAgain(ctx, t)
	case !slices.Contains(queuedStates, t.State) || t.SelfLeased:
		return toolOutput{TaskID: t.TaskID, State: t.State, Next: "the task is neither queued nor offered to you: call status with its task_id"}, nil
	case !w.Admits(t):
		return nil, problem.BadParameter.Errorf("task %s (%s) is unfinished work in another repository than %s: start a session there to take it", t.TaskID, do, w.Repository)
	case !sched.Matches(capabilitiesOf(&me.Manifest), do):
		return nil, problem.BadParameter.Errorf("task %s needs the capability %s: add it to can", t.TaskID, do)
	}
	l, err := s.leaseOne(dispatch.WithSelection(ctx, dispatch.Selection{Capabilities: []string{do}, TaskID: t.TaskID}), in, knownTaskWait)
	if err == nil && l != nil && l.TaskID != t.TaskID { // another node assigned this one during the wait
		_, err = agents.SettleTask(ctx, s.table, api.Settlement{TaskID: l.TaskID, AgentID: in.Me, Epoch: l.Epoch, Verdict: api.VerdictRelease, NotDone: true})
		l = nil
	}
	if err != nil {
		return nil, err
	}
	if l == nil {
		return toolOutput{TaskID: t.TaskID, Next: "the task is not available now: call again, or call status with its task_id"}, nil
	}
	return s.deliver(ctx, in.Me, l, toolOutput{})
}

// claimQueued leases the agent's next task. A coding agent's session can continue any session's work, so
// that it can be offered any, but it takes queued work only from its own repository.
func (s *server) claimQueued(ctx context.Context, in *claimArgs, me *api.Agent) (any, error) {
	leasing, wait := ctx, minWait
	if w := workspace.Of(me.Metadata); w.Repository != "" {
		only := slices.DeleteFunc(capabilitiesOf(&me.Manifest), func(c string) bool { return c == workspace.Action+":*" || isSessionTask(c) })
		left, err := s.unfinished(ctx, in, w)
		switch {
		case err != nil:
			return nil, err
		case left != "":
			only, wait = []string{left}, knownTaskWait
		case len(only) == 0:
			return s.orNoTask(s.acceptOffer(ctx, in, nil, waitOf(in, 0)))
		}
		leasing = dispatch.WithSelection(ctx, dispatch.Selection{Capabilities: only})
	}
	l, err := s.leaseOne(leasing, in, wait)
	switch {
	case err != nil:
		return nil, err
	case l != nil:
		return s.deliver(ctx, in.Me, l, toolOutput{})
	}
	return s.orNoTask(s.acceptOffer(ctx, in, nil, 0))
}

func isSessionTask(capability string) bool {
	return sched.Matches([]string{workspace.Action + ":*"}, capability)
}

func (*server) orNoTask(out any, err error) (any, error) {
	if out == nil && err == nil {
		out = toolOutput{Next: "no task is available: call again, with wait up to 45"}
	}
	return out, err
}

// unfinished returns the capability of the queued session task in w that the call asks for, or "". It
// prefers one that was offered to the agent before its sender stopped, and otherwise takes the newest.
func (s *server) unfinished(ctx context.Context, in *claimArgs, w workspace.Workspace) (best string, err error) {
	if len(in.Can) > 0 && !slices.ContainsFunc(in.Can, isSessionTask) {
		return "", nil
	}
	page, err := tasks.ListOp.Call(ctx, s.table, api.TaskFilter{Action: workspace.Action, States: queuedStates, Last: api.MaxPage})
	for i := range page.Tasks {
		t := &page.Tasks[i]
		do := t.Action + ":" + t.Target
		switch {
		case !w.Admits(t) || len(in.Can) > 0 && !sched.Matches(in.Can, do):
		case len(t.Handoffs) > 0 && t.Handoffs[len(t.Handoffs)-1].To == in.Me:
			return do, nil
		case best == "":
			best = do
		}
	}
	return best, err
}

func waitOf(in *claimArgs, least time.Duration) time.Duration {
	return max(time.Duration(min(in.Wait, int(maxWait.Seconds())))*time.Second, least)
}

// leaseOne leases one task. It returns nil if none arrives within the call's wait, or within least.
func (s *server) leaseOne(ctx context.Context, in *claimArgs, least time.Duration) (*api.Lease, error) {
	got, err := agents.LeaseOp.Call(ctx, s.table, api.LeaseRequest{AgentID: in.Me, Max: 1, WaitSeconds: waitOf(in, least).Seconds()})
	if e := new(api.Error); errors.As(err, &e) && e.Code == "agent_not_registered" {
		return nil, e.WithHint(`list your capabilities, for example can=["review:*"]`)
	}
	if err != nil || len(got.Tasks) == 0 {
		return nil, err
	}
	return &got.Tasks[0], nil
}

// lease identifies a held task. Models see it as one string, TASK.EPOCH.AGENT, so that they cannot
// mix up its parts.
type lease struct {
	task, agent string
	epoch       uint64
}

// leaseSeconds is the lease duration for MCP agents. It is long enough for a build.
const leaseSeconds = 15 * 60

func (l lease) String() string { return fmt.Sprintf("%s.%d.%s", l.task, l.epoch, l.agent) }

func readLease(text string) (l lease, err error) {
	parts := strings.SplitN(strings.TrimSpace(text), ".", 3)
	if len(parts) == 3 {
		l.task, l.agent = parts[0], parts[2]
		l.epoch, err = strconv.ParseUint(parts[1], 10, 64)
	}
	if len(parts) != 3 || err != nil || l.task == "" || l.agent == "" {
		return l, problem.BadParameter.Errorf("invalid lease %.80q: use the value returned by claim_task or declare_effect", text)
	}
	return l, nil
}

func (l lease) claim() api.Claim {
	return api.Claim{AgentID: l.agent, Epoch: l.epoch, LeaseSeconds: leaseSeconds}
}

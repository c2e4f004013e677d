package handoff

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/dispatch"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Limits of replies to an offer.
const (
	PersonLease   = 24 * time.Hour // long, because a person's lease is not renewed
	maxLease      = 30 * 24 * time.Hour
	bytesPerToken = 4
)

// responder validates a reply and returns the name of the replying agent or person.
func responder(r *api.HandoffReply) (string, error) {
	switch {
	case r.AgentID != "" && r.Person != "":
		return "", problem.InvalidHandoff.Errorf("agent_id %s and person %s are both set; set only one", r.AgentID, r.Person)
	case r.AgentID+r.Person == "":
		return "", problem.AgentIDMissing("a reply to an offer requires agent_id or person")
	case len(r.AgentID+r.Person) > spec.MaxNameBytes:
		return "", problem.InvalidHandoff.Errorf("agent_id or person is too long")
	case len(r.Reason) > tasks.MaxReasonBytes:
		return "", problem.PayloadTooLarge("the reason", len(r.Reason), tasks.MaxReasonBytes)
	}
	return r.AgentID + r.Person, nil
}

// Accept transfers an offered task to its receiver. The same log entry ends the sender's lease.
func (n *Handoffs) Accept(ctx context.Context, id string, r api.HandoffReply) (api.HandoffTaken, error) {
	none := api.HandoffTaken{}
	me, err := responder(&r)
	if err != nil {
		return none, err
	}
	x, err := n.parse(id)
	if err != nil {
		return none, err
	}
	h, err := n.open(ctx, x, me)
	if err != nil {
		return none, err
	}
	c := &task.HandoffAccept{ID: x.Task, Number: x.Number, Agent: me, Node: n.ID.NodeID}
	if r.Person != "" {
		if c.HeldMillis, err = personLease(r.LeaseSeconds); err != nil {
			return none, err
		}
	}
	if h.To == me && h.Open() {
		if err := n.checkReply(ctx, &h, &r); err != nil {
			n.noteRejection(ctx, h.TaskID, err)
			return none, err
		}
		if err := cmp.Or(n.mayTake(ctx, &h, me), n.tasks.CheckSeparation(ctx, h.TaskID)); err != nil {
			n.noteRejection(ctx, h.TaskID, err)
			return none, err
		}
	}
	if r.Queue {
		return n.queue(ctx, x, me, r.Reason)
	}
	l, busy, err := n.receive(ctx, &h, c)
	switch {
	case err != nil:
		return none, err
	case busy:
		return n.queue(ctx, x, me, me+" is at its task limit")
	case l.TaskID == "": // the task finished or was reassigned concurrently
		return none, problem.RefusedHandoff(ledger.Outcome{Code: ledger.HandoffOver}, x.Task, id)
	}
	kept := n.reservations.Follow(ctx, &task.PassReservations{Task: x.Task, From: h.From, To: me, Millis: c.HeldMillis})
	return api.HandoffTaken{HandoffID: x.String(), State: api.HandoffAccepted, Task: &l, Reservations: kept}, nil
}

// receive transfers the lease in the log and returns it for the new holder.
func (n *Handoffs) receive(ctx context.Context, h *api.Handoff, c *task.HandoffAccept) (l api.Lease, busy bool, err error) {
	repeated := false
	move := func() (lease.Grant, error) {
		out, err := n.do(ctx, c.ID, h.HandoffID, c)
		repeated = out.Replayed
		g := lease.Grant{ID: c.ID, Epoch: out.Epoch, LeaseMillis: int64(h.Lease * 1000), Attempt: uint32(h.Attempt), Logged: true, Redelivered: repeated}
		if c.HeldMillis > 0 {
			g.LeaseMillis = c.HeldMillis
		}
		return g, err
	}
	scheduled := c.HeldMillis == 0
	if scheduled && External(h.Capability) {
		_, err := n.directory.Agent(ctx, c.Agent)
		scheduled = !notFound(err)
	}
	if scheduled {
		l, busy, err = n.agents.Dispatcher.Receive(ctx, c.Agent, h.Capability, move)
	} else {
		var g lease.Grant
		if g, err = move(); err == nil {
			l = n.agents.Dispatcher.Show(ctx, g)
		}
	}
	if err != nil || !repeated || l.TaskID == "" {
		return l, busy, err
	}
	// The response to a repeated accept promises a full lease too.
	renewal, err := n.agents.Renew(ctx, l.TaskID, api.Claim{AgentID: c.Agent, Epoch: l.Epoch})
	l.ExpiresAt = renewal.ExpiresAt
	return l, false, err
}

// LoadOffers queues the pending offers for an agent that has started requesting work from this node.
func (n *Handoffs) LoadOffers(agent string) {
	offers, err := n.gather(n.Ctx, listRequest{For: agent, Filter: api.HandoffFilter{State: api.HandoffOffered, Limit: MaxMessages}})
	if err != nil {
		return // the node is stopping or a shard has no leader; the offer stays unanswered
	}
	for i := range offers {
		n.agents.Dispatcher.Offer(agent, dispatch.Offered{Handoff: offers[i].HandoffID, Capability: offers[i].Capability})
	}
}

// AcceptFor accepts an offer on behalf of an agent that is requesting work. ok is false if the
// agent has already accepted it, possibly through another node.
func (n *Handoffs) AcceptFor(ctx context.Context, agent, id string) (g lease.Grant, ok bool) {
	x, err := n.parse(id)
	if err != nil {
		return g, false
	}
	h, err := n.open(ctx, x, agent)
	if err != nil || h.State != api.HandoffOffered || h.To != agent || n.mayTake(ctx, &h, agent) != nil || n.tasks.CheckSeparation(ctx, h.TaskID) != nil {
		return g, false
	}
	out, err := n.do(ctx, x.Task, id, &task.HandoffAccept{ID: x.Task, Number: x.Number, Agent: agent, Node: n.ID.NodeID})
	if err == nil {
		n.Background(func() { n.reservations.Follow(n.Ctx, &task.PassReservations{Task: x.Task, From: h.From, To: agent}) })
	}
	return lease.Grant{ID: x.Task, Epoch: out.Epoch, LeaseMillis: int64(h.Lease * 1000), Attempt: uint32(h.Attempt), Logged: true}, err == nil && !out.Replayed
}

func personLease(seconds float64) (int64, error) {
	if seconds == 0 {
		return PersonLease.Milliseconds(), nil
	}
	if !spec.Between(seconds, time.Second, maxLease) {
		return 0, problem.InvalidHandoff.Errorf("lease_seconds %g must be between 1 and %g", seconds, maxLease.Seconds())
	}
	return int64(seconds * 1000), nil
}

// open reads a handoff. It uses the local replica if the replica shows an open offer to the given receiver,
// and asks the leader otherwise.
func (n *Handoffs) open(ctx context.Context, x handoffID, me string) (api.Handoff, error) {
	if h, err := n.read(api.WithStale(ctx), x); err == nil && h.Open() && h.To == me {
		return h, nil
	}
	return n.read(ctx, x)
}

// checkReply checks the receiver's completion estimate, token limit and tools against the handoff
// context. An agent's manifest is checked again because it may have changed since the offer.
func (n *Handoffs) checkReply(ctx context.Context, h *api.Handoff, r *api.HandoffReply) error {
	var p api.Pack
	if h.Context != nil {
		p = *h.Context
	}
	deadline := h.Deadline
	if l := p.Constraints; l != nil && l.Deadline != nil && (deadline == nil || l.Deadline.Before(*deadline)) {
		deadline = l.Deadline
	}
	late := deadline != nil && r.Completion != nil && r.Completion.After(*deadline)
	if late && !External(h.Capability) {
		return problem.ReceiverUnable(h.To, "would finish at "+r.Completion.Format(time.RFC3339)+", after the deadline")
	}
	if r.MaxTokens > 0 {
		b, err := json.Marshal(&p)
		if err != nil {
			return problem.Internal(err)
		}
		if len(b) > r.MaxTokens*bytesPerToken {
			return problem.ContextOverflow("the handoff context", len(b), r.MaxTokens*bytesPerToken)
		}
	}
	lacks := lacking(r.Tools, p.Tools)
	if len(lacks) == 0 || h.Person {
		return nil
	}
	a, err := n.directory.Agent(ctx, h.To)
	if notFound(err) && External(h.Capability) { // without a manifest, the receiver's acceptance decides
		return nil
	}
	if err != nil {
		return err
	}
	if lacks = lacking(a.Tools, lacks); len(lacks) > 0 {
		return problem.MissingTools(h.To, lacks)
	}
	return nil
}

func (n *Handoffs) queue(ctx context.Context, x handoffID, me, reason string) (api.HandoffTaken, error) {
	_, err := n.do(ctx, x.Task, x.String(), &task.HandoffAnswer{ID: x.Task, Number: x.Number, As: task.HandoffQueued, By: me, Node: n.ID.NodeID, Reason: spec.SanitizeText(reason)})
	return api.HandoffTaken{HandoffID: x.String(), State: api.HandoffQueued}, err
}

// Refuse declines an offer, and the sender keeps the task. If the cluster chose the receiver, the
// offer goes to the next best agent.
func (n *Handoffs) Refuse(ctx context.Context, id string, r api.HandoffReply) (api.Handoff, error) {
	return n.answer(ctx, id, &r, task.HandoffRefused)
}

// Withdraw cancels an offer and deletes its handoff context.
func (n *Handoffs) Withdraw(ctx context.Context, id string, r api.HandoffReply) (api.Handoff, error) {
	return n.answer(ctx, id, &r, task.HandoffWithdrawn)
}

func (n *Handoffs) answer(ctx context.Context, id string, r *api.HandoffReply, as task.HandoffState) (api.Handoff, error) {
	me, err := responder(r)
	if err != nil {
		return api.Handoff{}, err
	}
	x, err := n.parse(id)
	if err != nil {
		return api.Handoff{}, err
	}
	c := &task.HandoffAnswer{ID: x.Task, Number: x.Number, As: as, By: me, Node: n.ID.NodeID, Reason: spec.SanitizeText(r.Reason)}
	if as == task.HandoffRefused {
		h, err := n.open(ctx, x, me)
		if err != nil {
			return h, err
		}
		c.Next, c.AnswerByMillis = n.next(ctx, &h)
	}
	if _, err := n.do(ctx, x.Task, id, c); err != nil {
		return api.Handoff{}, err
	}
	return n.read(ctx, x)
}

package handoff

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/workspace"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/sched"
)

// Limits of offers.
const (
	AutoOfferTimeout = 30 * time.Second // response timeout for a receiver that the cluster chose
	// SessionOfferTimeout replaces it for a coding agent's session, which sees an offer only at its next event.
	SessionOfferTimeout = 10 * time.Minute
	maxOfferTimeout     = 30 * 24 * time.Hour
	maxKeyBytes         = 256
	maxTools            = 64
	choosePages         = 20 // pages of agents to search for a receiver
	chooseFirst         = 64 // size of the first page, which usually has a match
)

// Offer offers a leased task to a named agent or person, or to the best available agent.
func (n *Handoffs) Offer(ctx context.Context, o api.Offer) (api.Handoff, error) {
	h, err := n.offer(ctx, o)
	n.noteRejection(ctx, o.TaskID, err)
	return h, err
}

func (n *Handoffs) offer(ctx context.Context, o api.Offer) (api.Handoff, error) {
	var none api.Handoff
	id, err := n.tasks.ValidateClaim(o.TaskID, o.AgentID, o.Epoch)
	if err != nil {
		return none, err
	}
	pack, err := encodeContext(&o)
	if err != nil {
		return none, err
	}
	if err := n.Upgraded(ctx, "a handoff"); err != nil {
		return none, err
	}
	t, err := n.tasks.Task(ctx, o.TaskID, 0)
	if err != nil {
		return none, err
	}
	if s, err := ledger.ParseState(t.State); err == nil && s.Terminal() {
		return none, problem.HandoffDone(id, t.State)
	}
	overdue := t.Deadline != nil && t.Deadline.Before(n.Cfg.Clock.Now()) || deadlinePassed(o.Context.Constraints, n.Cfg.Clock.Wall())
	if overdue && !External(t.Action+":"+t.Target) {
		return none, problem.InvalidHandoff.Errorf("the deadline has passed")
	}
	c := &task.HandoffOffer{ID: id, Agent: o.AgentID, Epoch: o.Epoch, Node: n.ID.NodeID, Key: o.Key, Pack: pack}
	if c.Key == "" {
		c.Key = strconv.FormatUint(n.Random(), 36)
	}
	if o.AnswerWithin > 0 {
		c.AnswerByMillis = n.LedgerMillis() + int64(o.AnswerWithin*1000)
	}
	if err := n.address(ctx, c, &o, &t); err != nil {
		return none, err
	}
	out, err := n.do(ctx, id, "", c)
	if err != nil {
		return none, err
	}
	n.agents.Holds.Begin(id, o.Epoch) // an offered task counts as started, so it cannot be stolen
	return n.Handoff(ctx, out.Detail, 0)
}

func deadlinePassed(l *api.PackLimits, now time.Time) bool {
	return l != nil && l.Deadline != nil && l.Deadline.Before(now)
}

// address determines the receiver of an offer and checks that it can perform the task.
func (n *Handoffs) address(ctx context.Context, c *task.HandoffOffer, o *api.Offer, t *api.Task) error {
	capability := t.Action + ":" + t.Target
	switch {
	case o.ToPerson != "":
		c.To, c.Person = o.ToPerson, true
		if e := spec.CheckBy(o.ToPerson); e != nil {
			return e
		}
		return nil
	case o.ToAgent == o.AgentID:
		return problem.HandoffToSelf.Errorf("agent %s already holds the task", o.AgentID)
	case o.ToAgent != "":
		c.To = o.ToAgent
		a, err := n.directory.Agent(ctx, o.ToAgent)
		if notFound(err) && External(capability) {
			if e := spec.CheckName(problem.InvalidHandoff.Errorf, "the receiver", o.ToAgent); e != nil {
				return e
			}
			return n.checkTrust(ctx, t, o.ToAgent)
		}
		if home, caller := directory.HomeOf(&a), api.CallerOf(ctx); err == nil && !home.VisibleTo(&caller) && !n.eligibility.Serves(home.Pool(), t.FleetID) {
			err = problem.NoAgent(o.ToAgent)
		}
		if err != nil {
			if problem.From(err).Code == problem.NoAgent("").Code {
				err = problem.UnknownReceiver.Errorf("there is no agent %s", o.ToAgent)
			}
			return err
		}
		if !n.eligibility.Serves(directory.HomeOf(&a).Pool(), t.FleetID) { // the local replica may not have the agent yet
			return problem.ReceiverUnable(o.ToAgent, "does not serve fleet "+t.FleetID)
		}
		if err := checkReceiver(&a, capability, o.Context.Tools); err != nil {
			return err
		}
		return n.checkTrust(ctx, t, o.ToAgent)
	}
	if c.Capability = o.ToCapability; c.Capability == "" {
		c.Capability = capability
	}
	if _, _, err := api.SplitCapability(c.Capability); err != nil {
		return problem.InvalidHandoff.Errorf("to_%v", err)
	}
	to, err := n.choose(ctx, c.Capability, o.Context.Tools, []string{o.AgentID}, func(a *api.Agent) bool {
		return workspace.Of(a.Metadata).Admits(t) && n.checkTrust(ctx, t, a.AgentID) == nil
	})
	if err != nil {
		return err
	}
	if c.To = to.AgentID; c.AnswerByMillis == 0 {
		c.AnswerByMillis = n.answerBy(to)
	}
	return nil
}

// answerBy returns the response deadline for a receiver that the cluster chose.
func (n *Handoffs) answerBy(a *api.Agent) int64 {
	if workspace.Of(a.Metadata).Repository != "" {
		return n.LedgerMillis() + SessionOfferTimeout.Milliseconds()
	}
	return n.LedgerMillis() + AutoOfferTimeout.Milliseconds()
}

// checkTrust returns an error if the agent does not serve the fleet or lacks a certificate that it requires,
// or if the task is unapproved and the agent is below the fleet's trust tier.
func (n *Handoffs) checkTrust(ctx context.Context, t *api.Task, agent string) error {
	if _, err := n.fleets.Home(ctx, agent); err != nil { // a new dedicated agent must not be taken for a shared one
		return err
	}
	why := n.eligibility.Excludes(t.FleetID, t.Action+":"+t.Target, agent)
	if why == "" && len(t.ApprovedBy) == 0 {
		why = n.eligibility.Distrusts(ctx, t.FleetID, t.Action+":"+t.Target, agent)
	}
	if why != "" {
		return problem.ReceiverUnable(agent, why)
	}
	return nil
}

// mayTake runs checkTrust for the agent and the task of an existing offer.
func (n *Handoffs) mayTake(ctx context.Context, h *api.Handoff, agent string) error {
	if h.Person || !n.eligibility.HasRequirements() && !n.eligibility.HasScopes() {
		return nil
	}
	t, err := n.tasks.Task(ctx, h.TaskID, 0)
	if err != nil {
		return err
	}
	return n.checkTrust(ctx, &t, agent)
}

// checkReceiver returns an error if the agent is unhealthy or lacks the capability or one of the tools.
func checkReceiver(a *api.Agent, capability string, tools []string) error {
	if a.State != api.AgentHealthy {
		return problem.ReceiverAway.Errorf("agent %s is %s", a.AgentID, a.State)
	}
	if !External(capability) && !sched.Matches(a.Available, capability) { // Available excludes declared capabilities that are not permitted
		return problem.ReceiverUnable(a.AgentID, "can't do "+capability)
	}
	if lacks := lacking(a.Tools, tools); len(lacks) > 0 {
		return problem.MissingTools(a.AgentID, lacks)
	}
	return nil
}

func lacking(has, wants []string) (lacks []string) {
	for _, tool := range wants {
		if !slices.Contains(has, tool) {
			lacks = append(lacks, tool)
		}
	}
	return lacks
}

// choose returns the best-ranked agent that accepts handoffs, is allowed by the callback may, and is not in
// the exclusion list. It picks an agent that is at its task limit only if there is no other.
func (n *Handoffs) choose(ctx context.Context, capability string, tools, not []string, may func(*api.Agent) bool) (*api.Agent, error) {
	action, target, err := api.SplitCapability(capability)
	if err != nil {
		return nil, problem.InvalidHandoff.Errorf("%v", err)
	}
	ctx = api.WithCaller(ctx, api.Caller{}) // shared agents and pools are candidates, although a fleet's token cannot list them
	var full *api.Agent
	f := api.AgentFilter{Action: action, Target: target, State: api.AgentHealthy, Limit: chooseFirst}
	for range choosePages {
		page, err := n.directory.Agents(ctx, f)
		if err != nil {
			return nil, err
		}
		for i := range page.Agents {
			a := &page.Agents[i]
			switch {
			case !sched.Matches(a.Available, capability): // the list ignores letter case, but scheduling does not
			case !a.Handoffs || slices.Contains(not, a.AgentID) || len(lacking(a.Tools, tools)) > 0 || !may(a):
			case a.MaxTasks == 0 || a.CurrentTasks < a.MaxTasks:
				return a, nil
			case full == nil:
				full = a
			}
		}
		if f.Cursor, f.Limit = page.NextCursor, api.MaxPage; f.Cursor == "" {
			break
		}
	}
	if full == nil {
		return nil, problem.NoReceiver.Errorf("no agent currently accepts handoffs for %s", capability)
	}
	return full, nil
}

// next returns the next receiver to try and its response deadline. It returns "" if the sender
// named the receiver or no candidate remains.
func (n *Handoffs) next(ctx context.Context, h *api.Handoff) (agent string, answerBy int64) {
	if h.Chosen == "" {
		return "", 0
	}
	var tools []string
	if h.Context != nil {
		tools = h.Context.Tools
	}
	var t api.Task
	if strings.HasPrefix(h.Capability, workspace.Action+":") {
		var err error
		if t, err = n.tasks.Task(ctx, h.TaskID, 0); err != nil {
			return "", 0
		}
	}
	a, err := n.choose(ctx, h.Chosen, tools, append([]string{h.From, h.To}, h.Asked...), func(a *api.Agent) bool {
		return workspace.Of(a.Metadata).Admits(&t) && n.mayTake(ctx, h, a.AgentID) == nil
	})
	if err != nil {
		return "", 0
	}
	return a.AgentID, n.answerBy(a)
}

// encodeContext validates an offer and encodes its handoff context.
func encodeContext(o *api.Offer) ([]byte, error) {
	named := 0
	for _, to := range []string{o.ToAgent, o.ToPerson, o.ToCapability} {
		if to != "" {
			named++
		}
	}
	p := &o.Context
	switch {
	case named > 1:
		return nil, problem.InvalidHandoff.Errorf("set at most one of to_agent, to_person and to_capability")
	case len(o.Key) > maxKeyBytes || max(len(o.ToAgent), len(o.ToPerson)) > spec.MaxNameBytes || len(o.ToCapability) > 2*spec.MaxNameBytes+1:
		return nil, problem.InvalidHandoff.Errorf("the key or the receiver's name is too long")
	case !(o.AnswerWithin >= 0 && o.AnswerWithin <= maxOfferTimeout.Seconds()):
		return nil, problem.InvalidHandoff.Errorf("answer_within_seconds %g must be between 0 and %g", o.AnswerWithin, maxOfferTimeout.Seconds())
	case len(p.Tools) > maxTools:
		return nil, problem.InvalidHandoff.Errorf("the handoff requires %d tools; the limit is %d", len(p.Tools), maxTools)
	}
	if e := spec.CheckText("the key", o.Key); e != nil {
		return nil, e
	}
	b, err := json.Marshal(p)
	if err != nil {
		return nil, problem.InvalidHandoff.Errorf("context: %v", err)
	}
	if len(b) > task.MaxPackBytes {
		return nil, problem.ContextOverflow("the handoff context", len(b), task.MaxPackBytes)
	}
	if e := spec.CheckValue("context", b, task.MaxPackBytes); e != nil {
		return nil, problem.InvalidHandoff.Errorf("%s", e.Detail)
	}
	return b, nil
}

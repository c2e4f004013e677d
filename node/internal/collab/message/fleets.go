package message

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// fleetFor returns the fleet of the inbox that a message goes to, or an error if the caller may not
// send to that inbox.
func (n *Messages) fleetFor(ctx context.Context, in *api.Envelope) (fleet string, err error) {
	c := api.CallerOf(ctx)
	task, err := n.relatedTask(ctx, in)
	if err != nil {
		return "", err
	}
	if in.FleetID != task.FleetID {
		named := in.FleetID
		if err := ops.ScopeFleet(ctx, &named); err != nil {
			return "", err
		}
	}
	if agent := in.Recipient.AgentID; agent != "" {
		home, err := n.fleets.Home(ctx, agent)
		switch {
		case err != nil:
			return "", err
		case home.Fleet != "" && task.AgentID == agent && (in.FleetID == "" || in.FleetID == task.FleetID):
			return task.FleetID, nil // a shared agent or a pool agent receives messages about its task
		case (home.Fleet == "" || !c.Sees(home.Fleet)) && answersHandoff(&task, in):
			return task.FleetID, nil // the sender of an external task need not be registered
		case home.Fleet == "" || !c.Sees(home.Fleet):
			return "", problem.UnknownRecipient.Errorf("there is no agent %s", agent)
		case in.FleetID != "" && in.FleetID != home.Fleet:
			return "", problem.UnknownRecipient.Errorf("there is no agent %s in fleet %s", agent, in.FleetID)
		}
		return home.Fleet, nil
	}
	if in.FleetID != "" {
		if e := n.fleets.Admit(ctx, in.FleetID); e != nil {
			return "", e
		}
	}
	if fleet = cmp.Or(in.FleetID, task.FleetID, c.Fleet); fleet != "" {
		return fleet, nil
	}
	if err := n.AwaitControl(ctx); err != nil { // the sender or the token may have just been created
		return "", err
	}
	if fleet = n.impliedFleet(in); !c.Sees(fleet) {
		fleet = api.DefaultFleet
	}
	return fleet, ops.ScopeFleet(ctx, &fleet)
}

// answersHandoff reports whether a message goes from the receiver of one of a task's handoffs to its sender.
func answersHandoff(t *api.Task, in *api.Envelope) bool {
	return slices.ContainsFunc(t.Handoffs, func(h api.Handoff) bool { return h.From == in.Recipient.AgentID && h.To == in.Sender.AgentID })
}

// relatedTask returns the task that a message refers to, if any. The caller must have access to it,
// or send as the pool agent that holds it.
func (n *Messages) relatedTask(ctx context.Context, in *api.Envelope) (none api.Task, err error) {
	if in.TaskID == "" {
		return none, nil
	}
	c := api.CallerOf(ctx)
	t, err := n.task(ctx, in.TaskID, 0)
	if err != nil {
		if status := problem.From(err).Status; !c.Confined() && (status == http.StatusNotFound || status == http.StatusGone) {
			return none, nil // the task may have been deleted
		}
		return none, err
	}
	holds := t.AgentID == in.Sender.AgentID && (t.State == "assigned" || t.State == "running")
	if !c.Sees(t.FleetID) && !(holds && n.serves(&c, t.FleetID)) {
		return none, problem.NoTask(in.TaskID)
	}
	return t, nil
}

// serves reports whether the caller runs the agents of one of a fleet's pools.
func (n *Messages) serves(c *api.Caller, fleet string) bool {
	return c.Fleet != "" && ops.HasScope(c, ops.Work) && n.fleets.Serves(c.Fleet, fleet)
}

// impliedFleet returns the fleet of a message that names none: that of the receiving agent, that of
// the sending agent, the one that all of the receiving person's tokens have, or the default fleet.
func (n *Messages) impliedFleet(e *api.Envelope) string {
	if agent := e.Recipient.AgentID; agent != "" {
		return cmp.Or(n.fleets.LocalHome(agent).Fleet, api.DefaultFleet)
	}
	if home := n.fleets.LocalHome(e.Sender.AgentID); home.Dedicated || home.Fleet != "" && home.Fleet != api.DefaultFleet {
		return home.Fleet
	}
	var tokens []control.Token
	n.Control.View(func(c *control.Control) { tokens = c.Tokens() })
	only, now := "", n.LedgerMillis()
	for i := range tokens {
		t := &tokens[i]
		if t.Name != e.Recipient.Person || t.EndMillis != 0 && t.EndMillis <= now {
			continue
		}
		if t.Fleet == "" || only != "" && only != t.Fleet {
			return api.DefaultFleet
		}
		only = t.Fleet
	}
	return cmp.Or(only, api.DefaultFleet)
}

// readableFleets returns the fleets whose messages a caller with a fleet may read in one inbox. An
// agent also receives the messages of the fleets that its own fleet serves as a pool.
func (n *Messages) readableFleets(c *api.Caller, recipient string) []string {
	fleets := []string{c.Fleet}
	if ops.HasScope(c, ops.Work) && n.fleets.LocalHome(recipient).Pool() == c.Fleet {
		fleets = append(fleets, n.fleets.ServedBy(c.Fleet)...)
	}
	return fleets
}

package problem

import (
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// Handoff errors. The first four codes are defined by Works With Agents.
var (
	alreadyDone = declare(entry{
		code: "already_done", status: 409, layer: 4, retry: api.RetryNo,
		meaning: "The task has already finished and cannot be handed off.",
		hint:    "run quorate task get to see its outcome",
	})
	duplicate = declare(entry{
		code: "duplicate", status: 409, layer: 4, retry: api.RetryNo,
		meaning: "The task already has an open handoff, identified by `original_handoff_id`.",
		hint:    "wait for the receiver to respond, or withdraw that handoff first",
	})
	contextOverflow = declare(entry{
		code: "context_overflow", status: 413, layer: 4, retry: api.RetryNo,
		meaning: "The handoff context exceeds the size limit or the receiver's context window.",
		hint:    "summarize the context, and link to the rest",
	})
	missingTools = declare(entry{
		code: "missing_tools", status: 409, layer: 4, retry: api.RetryNo,
		meaning: "The receiver lacks a tool that the handoff requires.",
		hint:    "offer the task to another agent; an agent's manifest lists its tools",
	})
	InvalidHandoff = declare(entry{
		code: "invalid_handoff", status: 422, layer: 4, retry: api.RetryNo,
		meaning: "The handoff offer or response has a missing or invalid field.",
		noHint:  inDetail,
	})
	HandoffToSelf = declare(entry{
		code: "handoff_to_self", status: 422, layer: 4, retry: api.RetryNo,
		meaning: "An agent cannot hand off a task to itself.",
		hint:    "name another agent, or let the cluster choose the best one",
	})
	UnknownReceiver = declare(entry{
		code: "unknown_receiver", status: 404, layer: 4, retry: api.RetryNo,
		meaning: "The receiver is not a registered agent.",
		hint:    "run `quorate agent list` to see the agents",
	})
	receiverUnable = declare(entry{
		code: "receiver_unable", status: 409, layer: 4, retry: api.RetryNo,
		meaning: "The receiver lacks the task's capability or cannot meet its deadline.",
		hint:    "offer the task to another agent",
	})
	ReceiverAway = declare(entry{
		code: "receiver_away", status: 409, layer: 4, retry: api.RetryLater,
		meaning: "The receiver is offline, unresponsive or not accepting work.",
		hint:    "offer the task to another agent, or retry later",
	})
	NoReceiver = declare(entry{
		code: "no_receiver", status: 409, layer: 4, retry: api.RetryLater,
		meaning: "No healthy agent both accepts handoffs and has the task's capability.",
		hint:    "name a receiver, or let the lease expire so that the next agent gets the task with the last offer's context",
	})
	handoffNotFound = declare(entry{
		code: "handoff_not_found", status: 404, layer: 4, retry: api.RetryNo,
		meaning: "The handoff does not exist, or has been dropped from its task's handoff history.",
		hint:    "run quorate handoff inbox to see the open handoffs",
	})
	handoffOver = declare(entry{
		code: "handoff_over", status: 409, layer: 4, retry: api.RetryNo,
		meaning: "The offer is closed. It was accepted, refused or withdrawn, or the offer or the sender's lease expired.",
		hint:    "run quorate handoff inbox to see the open handoffs",
	})
	notTheReceiver = declare(entry{
		code: "not_the_receiver", status: 403, layer: 4, retry: api.RetryNo,
		meaning: "The caller is not allowed to respond to or withdraw this offer.",
		hint:    "only the receiver can accept, queue or refuse an offer, and only the sender can withdraw it",
	})
)

func HandoffDone(id ledger.TaskID, state string) *api.Error {
	e := alreadyDone.TaskErrorf(id.String(), "task %s is %s", id, state)
	e.State = state
	return e
}

// Duplicate rejects a second offer of a task. original is the ID of the open handoff.
func Duplicate(id ledger.TaskID, original string) *api.Error {
	e := duplicate.TaskErrorf(id.String(), "task %s is already offered in handoff %s", id, original)
	e.Original = original
	return e
}

func ContextOverflow(what string, size, limit int) *api.Error {
	return contextOverflow.Errorf("%s is %d bytes; the limit is %d", what, size, limit)
}

func MissingTools(agent string, tools []string) *api.Error {
	return missingTools.Errorf("agent %s lacks %s", agent, strings.Join(tools, ", "))
}

func ReceiverUnable(agent, why string) *api.Error {
	return receiverUnable.Errorf("agent %s %s", agent, why)
}

func NoHandoff(id string) *api.Error { return handoffNotFound.Errorf("there is no handoff %.80s", id) }

// RefusedHandoff converts the ledger's rejection of a handoff command to an API error.
func RefusedHandoff(o ledger.Outcome, id ledger.TaskID, handoff string) *api.Error {
	switch {
	case o.Code == ledger.HandoffOpen:
		return Duplicate(id, o.Detail)
	case o.State.Terminal():
		return HandoffDone(id, o.State.String())
	case o.Code == ledger.NotFound && o.State != 0:
		return NoHandoff(handoff)
	case o.Code == ledger.Invalid:
		return InvalidHandoff.TaskErrorf(id.String(), "%s", o.Detail)
	}
	return Refused(o, id)
}

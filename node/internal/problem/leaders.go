package problem

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var (
	invalidCandidacy = declare(entry{
		code: "invalid_candidacy", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "The request to run for fleet leader is invalid.",
		noHint:  inDetail,
	})
	requestAbandoned = declare(entry{
		code: "request_abandoned", status: 408, layer: 5, retry: api.RetryLater,
		meaning: "The caller disconnected or timed out before a release, resignation or deregistration took effect, so it was dropped.",
		hint:    "send it again and keep the connection open until the response arrives",
	})
	notTheLeader = declare(entry{
		code: "not_the_leader", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "The agent is not the fleet's leader in the given term.",
		hint:    "see GET /v1/coordination/leaders for the current leader",
	})
)

func InvalidCandidacy(format string, args ...any) *api.Error {
	return invalidCandidacy.errorf(format, args...)
}

func RequestAbandoned() *api.Error {
	return requestAbandoned.errorf("the request was dropped because the caller had stopped waiting; it may have been a delayed duplicate")
}

func NotTheLeader(agent string, l *api.FleetLeader, term uint64) *api.Error {
	who := "no agent"
	if l.LeaderID != "" {
		who = "agent " + l.LeaderID
	}
	return notTheLeader.errorf("agent %s does not lead fleet %s in term %d: %s leads it in term %d", agent, l.FleetID, term, who, l.Term)
}

// RefusedCandidacy converts the ledger's rejection of a fleet election command to an API error.
func RefusedCandidacy(o ledger.Outcome) *api.Error {
	switch o.Code {
	case ledger.NotFound:
		return agentNotRegistered.errorf("%s", o.Detail)
	case ledger.Invalid:
		return InvalidCandidacy("%s", o.Detail)
	}
	return RefusedChange(o)
}

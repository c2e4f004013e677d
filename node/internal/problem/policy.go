package problem

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var (
	RulePackInvalid = declare(entry{
		code: "rule_pack_invalid", status: 422, layer: 7, retry: api.RetryNo,
		meaning: "The rule pack does not parse or contains an invalid rule.",
		hint:    "fix the reported problem; quorate compliance example prints a valid pack",
	})
	rulePackNotFound = declare(entry{
		code: "rule_pack_not_found", status: 404, layer: 7, retry: api.RetryNo,
		meaning: "The rule pack does not exist.",
		hint:    "names have the form ID@version; list them with GET /v1/compliance/packs",
	})
	rulePackVersionExists = declare(entry{
		code: "rule_pack_version_exists", status: 409, layer: 7, retry: api.RetryNo,
		meaning: "This version of the rule pack already exists with different content.",
		hint:    "give it a new version",
	})
	rulePackBound = declare(entry{
		code: "rule_pack_bound", status: 409, layer: 7, retry: api.RetryNo,
		meaning: "The rule pack cannot be removed while a fleet is bound to it or pins it.",
		hint:    "bind the fleet to other packs first with quorate compliance bind",
	})
	rulePackUnreadable = declare(entry{
		code: "rule_pack_unreadable", status: 503, layer: 7, retry: api.RetryNo,
		meaning: "The fleet is bound to a rule pack from a newer release, which this node cannot parse.",
		hint:    "upgrade this node, or bind the fleet to another version of the pack",
	})
	ReportScopeUnknown = declare(entry{
		code: "report_scope_unknown", status: 404, layer: 7, retry: api.RetryNo,
		meaning: "No rule pack or audit record names the regulation, article or fleet of a compliance report.",
		hint:    "use one of the known names, or omit it to report on all",
	})
	RuleViolated = declare(entry{
		code: "rule_violated", status: 403, layer: 7, retry: api.RetryNo,
		meaning: "The task violates a rule in the cluster's policy or in one of the fleet's rule packs.",
		hint:    "change the request or the rules",
	})
	packImposed = declare(entry{
		code: "rule_pack_imposed", status: 403, layer: 7, retry: api.RetryNo,
		meaning: "A fleet's administrator tried to unbind a rule pack that a cluster administrator bound.",
		hint:    "keep the pack in the list, or ask a cluster administrator to unbind it",
	})
	GateNotYours = declare(entry{
		code: "gate_not_yours", status: 403, layer: 6, retry: api.RetryNo,
		meaning: "The name belongs to a gate that the caller's fleet does not manage.",
		hint:    "choose another name, or ask a cluster administrator to change the gate",
	})
	ResultRejected = declare(entry{
		code: "result_rejected", status: 422, layer: 6, retry: api.RetryNo,
		meaning: "The result in a resolution does not pass the task's quality gates.",
		hint:    "correct the result, or omit it to accept the task as it is",
	})
	InvalidGate = declare(entry{
		code: "invalid_gate", status: 422, layer: 6, retry: api.RetryNo,
		meaning: "The quality gate is invalid. For example, its schema or expression does not parse, or has an external reference.",
		noHint:  inDetail,
	})
	gateNotFound = declare(entry{
		code: "gate_not_found", status: 404, layer: 6, retry: api.RetryNo,
		meaning: "No gate has this name.",
		hint:    "run quorate gate list to see the names",
	})
	notJudged = declare(entry{
		code: "not_judged", status: 409, layer: 6, retry: api.RetryLater,
		meaning: "A node running an earlier release accepted the result without checking it against its quality gate.",
		hint:    "report the result again",
	})
)

func NoPack(name string) *api.Error { return rulePackNotFound.Errorf("there is no rule pack %q", name) }

// RefusedPack converts the ledger's rejection of a rule pack command to an API error.
func RefusedPack(o ledger.Outcome) *api.Error {
	switch o.Code {
	case ledger.NotFound:
		return rulePackNotFound.Errorf("%s", o.Detail)
	case ledger.Exists:
		return rulePackVersionExists.Errorf("%s", o.Detail)
	case ledger.BadState:
		return rulePackBound.Errorf("%s", o.Detail)
	}
	return RefusedChange(o)
}

func PackUnreadable(name string, err error) *api.Error {
	return rulePackUnreadable.Errorf("pack %s does not parse on this node: %v", name, err)
}

func NoGate(name string) *api.Error { return gateNotFound.Errorf("there is no gate %.80q", name) }

// PackImposed reports an attempt to unbind one of the space-separated packs.
func PackImposed(fleet, packs string) *api.Error {
	return packImposed.Errorf("the binding of fleet %s must keep the packs that a cluster administrator bound: %s", fleet, packs)
}

// PackPinned reports an attempt to delete a pinned pack.
func PackPinned(name, fleet string) *api.Error {
	return rulePackBound.Errorf("pack %s is pinned in fleet %s", name, fleet).WithHint("remove it from the fleet's pinned_packs first with quorate fleet put")
}

// OwnApproval reports an attempt to perform a task with the token that approved it.
func OwnApproval(id, by string) *api.Error {
	return selfApproval.TaskErrorf(id, "%s approved task %s, so it cannot also perform the task", by, id).WithHint("run the agent with a token that has no approver role")
}

// OwnResult reports an agent's attempt to overrule the quality gate of its own task.
func OwnResult(id, by string) *api.Error {
	return selfApproval.TaskErrorf(id, "%s performed task %s, so it cannot accept a result that the quality gate has not passed", by, id).
		WithHint("report a corrected result, or ask another person to run `quorate task resolve %s`", id)
}

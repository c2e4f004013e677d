package problem

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var rulePackInvalid = declare(entry{
	code: "rule_pack_invalid", status: 422, layer: 7, retry: api.RetryNo,
	meaning: "The rule pack does not parse or contains an invalid rule.",
	hint:    "fix the reported problem; quorate compliance example prints a valid pack",
})

func InvalidRulePack(err error) *api.Error { return rulePackInvalid.errorf("%v", err) }

var rulePackNotFound = declare(entry{
	code: "rule_pack_not_found", status: 404, layer: 7, retry: api.RetryNo,
	meaning: "The rule pack does not exist.",
	hint:    "names have the form ID@version; list them with GET /v1/compliance/packs",
})

func NoPack(name string) *api.Error { return rulePackNotFound.errorf("there is no rule pack %q", name) }

var rulePackVersionExists = declare(entry{
	code: "rule_pack_version_exists", status: 409, layer: 7, retry: api.RetryNo,
	meaning: "This version of the rule pack already exists with different content.",
	hint:    "give it a new version",
})

var rulePackBound = declare(entry{
	code: "rule_pack_bound", status: 409, layer: 7, retry: api.RetryNo,
	meaning: "The rule pack cannot be removed while a fleet is bound to it.",
	hint:    "bind the fleet to other packs first with quorate compliance bind",
})

// RefusedPack converts the ledger's rejection of a rule pack command to an API error.
func RefusedPack(o ledger.Outcome) *api.Error {
	switch o.Code {
	case ledger.NotFound:
		return rulePackNotFound.errorf("%s", o.Detail)
	case ledger.Exists:
		return rulePackVersionExists.errorf("%s", o.Detail)
	case ledger.BadState:
		return rulePackBound.errorf("%s", o.Detail)
	}
	return RefusedChange(o)
}

var rulePackUnreadable = declare(entry{
	code: "rule_pack_unreadable", status: 503, layer: 7, retry: api.RetryNo,
	meaning: "The fleet is bound to a rule pack from a newer release, which this node cannot parse.",
	hint:    "upgrade this node, or bind the fleet to another version of the pack",
})

func PackUnreadable(name string, err error) *api.Error {
	return rulePackUnreadable.errorf("pack %s does not parse on this node: %v", name, err)
}

var ruleViolated = declare(entry{
	code: "rule_violated", status: 403, layer: 7, retry: api.RetryNo,
	meaning: "The task violates a rule in the cluster's policy or in one of the fleet's rule packs.",
	hint:    "change the request or the rules",
})

func RuleViolated(rule, pack, message string) *api.Error {
	return ruleViolated.errorf("rule %s (%s): %s", rule, pack, message)
}

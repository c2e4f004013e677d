package problem

import "github.com/quorate/quorate/node/api"

var invalidGate = declare(entry{
	code: "invalid_gate", status: 422, layer: 6, retry: api.RetryNo,
	meaning: "The quality gate is invalid. For example, its schema or expression does not parse, or has an external reference.",
	noHint:  inDetail,
})

func InvalidGate(format string, args ...any) *api.Error { return invalidGate.errorf(format, args...) }

var gateNotFound = declare(entry{
	code: "gate_not_found", status: 404, layer: 6, retry: api.RetryNo,
	meaning: "No gate has this name.",
	hint:    "run quorate gate list to see the names",
})

var notJudged = declare(entry{
	code: "not_judged", status: 409, layer: 6, retry: api.RetryLater,
	meaning: "A node running an earlier release accepted the result without checking it against its quality gate.",
	hint:    "report the result again",
})

func NoGate(name string) *api.Error { return gateNotFound.errorf("there is no gate %.80q", name) }

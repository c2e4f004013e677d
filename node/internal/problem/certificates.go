package problem

import (
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var (
	notCertified = declare(entry{
		code: "not_certified", status: 403, layer: 6, retry: api.RetryNo,
		meaning: "The fleet requires a certificate that the agent does not have. A certificate lapses when it expires or when the agent's key, model or capabilities change.",
		varies:  "The hint gives the command that tests the agent.",
	})
	certificateNotFound = declare(entry{
		code: "certificate_not_found", status: 404, layer: 6, retry: api.RetryNo,
		meaning: "The agent has never been certified.",
		varies:  "The hint gives the command that tests the agent.",
	})
	invalidReport = declare(entry{
		code: "invalid_report", status: 422, layer: 6, retry: api.RetryNo,
		meaning: "The test report is incomplete or does not match the cluster's records.",
		noHint:  inDetail,
	})
	testOutdated = declare(entry{
		code: "test_outdated", status: 409, layer: 6, retry: api.RetryNo,
		meaning: "The agent's model, key or capabilities have changed since it was tested.",
		hint:    "test the agent again",
	})
	invalidDemand = declare(entry{
		code: "invalid_demand", status: 422, layer: 6, retry: api.RetryNo,
		meaning: "The fleet's certification requirement is invalid.",
		noHint:  inDetail,
	})
)

// NotCertified rejects an agent that lacks the certificate its fleet requires for a capability.
func NotCertified(agent, fleet, capability, tier string) *api.Error {
	return notCertified.errorf("agent %s has no %s certificate, which fleet %s requires for %s", agent, tier, fleet, capability).WithHint("quorate agent test %s", agent)
}

var notTheAgent = declare(entry{
	code: "not_the_agent", status: 403, layer: 6, retry: api.RetryNo,
	meaning: "The fleet's tasks are restricted to a different agent.",
	hint:    "no action is needed; the restriction is intentional",
})

// NotTheAgent rejects an agent because the fleet is restricted to a different one.
func NotTheAgent(agent, fleet, only string) *api.Error {
	return notTheAgent.errorf("fleet %s is restricted to agent %s; agent %s is not allowed", fleet, only, agent)
}

func NoCertificate(agent string) *api.Error {
	return certificateNotFound.errorf("agent %.64q has no certificate", agent).WithHint("quorate agent test %s", agent)
}

func InvalidReport(format string, args ...any) *api.Error {
	return invalidReport.errorf(format, args...)
}

func InvalidRequirement(format string, args ...any) *api.Error {
	return invalidDemand.errorf(format, args...)
}

// RefusedCertificate converts the ledger's rejection of a certificate command to an API error.
func RefusedCertificate(agent string, o ledger.Outcome) *api.Error {
	switch o.Code {
	case ledger.NotFound:
		return NoCertificate(agent)
	case ledger.NotDue:
		return testOutdated.errorf("%s", o.Detail)
	case ledger.Invalid:
		return InvalidReport("%s", o.Detail)
	}
	return RefusedChange(o)
}

// TestOutdated reports that the agent has changed since it was tested.
func TestOutdated(what string) *api.Error { return testOutdated.errorf("%s", what) }

var notEarned = declare(entry{
	code: "not_earned", status: 422, layer: 6, retry: api.RetryNo,
	meaning: "The test results do not qualify for a certificate.",
	hint:    "run quorate help certification for each test's requirements and a script that passes",
})

// NotEarned lists the tests that the agent did not pass.
func NotEarned(agent string, missing []string) *api.Error {
	return notEarned.errorf("agent %s did not pass %s", agent, strings.Join(missing, ", "))
}

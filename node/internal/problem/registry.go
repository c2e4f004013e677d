package problem

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var (
	NotTheAgent = declare(entry{
		code: "not_the_agent", status: 403, layer: 6, retry: api.RetryNo,
		meaning: "The fleet's tasks are restricted to a different agent.",
		hint:    "no action is needed; the restriction is intentional",
	})
	NotEarned = declare(entry{
		code: "not_earned", status: 422, layer: 6, retry: api.RetryNo,
		meaning: "The test results do not qualify for a certificate.",
		hint:    "run quorate help agent-tests for each test's requirements and a script that passes",
	})
	InvalidBlueprint = declare(entry{
		code: "invalid_blueprint", status: 422, layer: 1, retry: api.RetryNo,
		meaning: "The blueprint is invalid. It must begin with YAML front matter between two lines of three dashes.",
		noHint:  inDetail,
	})
	invalidSystem = declare(entry{
		code: "invalid_system", status: 422, layer: 1, retry: api.RetryNo,
		meaning: "The system description has a negative memory or disk size.",
		hint:    "set ram_gb and disk_gb to 0 or more, in GB",
	})
	InvalidBlueprintRun = declare(entry{
		code: "invalid_blueprint_run", status: 422, layer: 6, retry: api.RetryNo,
		meaning: "The task is not a completed run of the blueprint's current checks.",
		hint:    "run the checks again: quorate blueprint verify ID --agent AGENT",
	})
	blueprintNotFound = declare(entry{
		code: "blueprint_not_found", status: 404, layer: 1, retry: api.RetryNo,
		meaning: "No blueprint has this ID.",
		hint:    "run quorate blueprint list --all to see the IDs",
	})
	BlueprintVerified = declare(entry{
		code: "blueprint_verified", status: 409, layer: 1, retry: api.RetryNo,
		meaning: "A verified blueprint cannot be replaced.",
		hint:    "submit it under another ID, or remove the verified one first: quorate blueprint remove ID",
	})
	BlueprintTaken = declare(entry{
		code: "blueprint_taken", status: 409, layer: 1, retry: api.RetryNo,
		meaning: "The blueprint ID is in use outside the token's fleet. Blueprint IDs are unique in the cluster.",
		hint:    "submit it under another ID",
	})
	NotCertified = declare(entry{
		code: "not_certified", status: 403, layer: 6, retry: api.RetryNo,
		meaning: "The fleet requires a certificate that the agent does not have. A certificate lapses when it expires, when the agent's version or key changes, or when its results collapse.",
		varies:  "The hint gives the command that tests the agent.",
	})
	certificateNotFound = declare(entry{
		code: "certificate_not_found", status: 404, layer: 6, retry: api.RetryNo,
		meaning: "The agent has never been certified.",
		varies:  "The hint gives the command that tests the agent.",
	})
	InvalidReport = declare(entry{
		code: "invalid_report", status: 422, layer: 6, retry: api.RetryNo,
		meaning: "The test report is incomplete or does not match the cluster's records.",
		noHint:  inDetail,
	})
	testOutdated = declare(entry{
		code: "test_outdated", status: 409, layer: 6, retry: api.RetryNo,
		meaning: "The agent's model, key or capabilities have changed since it was tested.",
		hint:    "test the agent again",
	})
	InvalidDemand = declare(entry{
		code: "invalid_demand", status: 422, layer: 6, retry: api.RetryNo,
		meaning: "The fleet's certification requirement is invalid.",
		noHint:  inDetail,
	})
)

func NoCertificate(agent string) *api.Error {
	return certificateNotFound.Errorf("agent %.64q has no certificate", agent).WithHint("quorate agent test %s", agent)
}

// RefusedCertificate converts the ledger's rejection of a certificate command to an API error.
func RefusedCertificate(agent string, o ledger.Outcome) *api.Error {
	switch o.Code {
	case ledger.NotFound:
		return NoCertificate(agent)
	case ledger.NotDue:
		return testOutdated.Errorf("%s", o.Detail)
	case ledger.Invalid:
		return InvalidReport.Errorf("%s", o.Detail)
	}
	return RefusedChange(o)
}

// TestOutdated reports that the agent has changed since it was tested.
func TestOutdated(what string) *api.Error { return testOutdated.Errorf("%s", what) }

func InvalidSystem(field string, gb float64) *api.Error {
	return invalidSystem.Errorf("%s is %g", field, gb)
}

func NoBlueprint(id string) *api.Error {
	return blueprintNotFound.Errorf("there is no blueprint %.80q", id)
}

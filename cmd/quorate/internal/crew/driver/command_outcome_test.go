package driver

import "testing"

func TestOutcomeFieldBecomesTheLastLine(t *testing.T) {
	for _, stdout := range []string{"Half.\n" + `{"outcome":"partial"}`, `{"outcome":"partial","message":"Half.","cost_usd":1}`} {
		if got := parseCommandReport(stdout).message; got != "Half.\nOutcome: partial" {
			t.Errorf("%s: got %q", stdout, got)
		}
	}
}

package chaos

import (
	"strings"
	"testing"
)

func summaryOf(cfg RunConfig, rep RunReport, passed bool) string {
	var out strings.Builder
	cfg.Out = &out
	cfg.printSummary(rep, passed)
	return out.String()
}

func TestSummary(t *testing.T) {
	rep := RunReport{Seed: 7, Seconds: 61, Tasks: 40, Faults: map[string]int{"kill": 2},
		Exercised: map[string]int{"approvals": 5, paymentFaults + "paused workers": 3},
		Checks:    map[string]int{"a promised lease is kept": 120, "one owner at a time": 45}}
	const want = `
FAULT                     INJECTED
kill: a leader is killed  2
paused workers            3

GUARANTEE                 CHECKED  VIOLATED
a promised lease is kept  120      0
one owner at a time       45       0

PASS: every rule holds (seed 7, 61 s)
`
	if got := summaryOf(RunConfig{}, rep, true); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
	if got := summaryOf(RunConfig{Verbose: true}, rep, true); !strings.Contains(got, "40 tasks") || !strings.Contains(got, "approvals") || !strings.HasSuffix(got, want) {
		t.Errorf("verbose: got %s\nwant the counts, and then the summary", got)
	}
	if got := summaryOf(RunConfig{}, rep, false); !strings.Contains(got, "FAIL: the run ended early") {
		t.Errorf("aborted: got %s\nwant a failure", got)
	}
	rep.Violations = []Violation{{Rule: "promise", Detail: "too early", Guarantee: guarantee("promise")}, {Rule: "leak", Guarantee: guarantee("leak")}}
	got := strings.Join(strings.Fields(summaryOf(RunConfig{}, rep, false)), " ")
	for _, want := range []string{"VIOLATION promise: too early", "a promised lease is kept 120 1", "stays flat - 1", "FAIL: 2 violations (seed 7, 61 s)"} {
		if !strings.Contains(got, want) {
			t.Errorf("with violations: got %q, want %q", got, want)
		}
	}
}

func TestSummaryNamesEveryFault(t *testing.T) {
	for _, kind := range faultRound {
		if faultNames[kind] == "" {
			t.Errorf("the fault %s has no description", kind)
		}
	}
}

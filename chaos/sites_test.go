//go:build e2e

package chaos

import (
	"bytes"
	"strings"
	"testing"
	"time"
)

// TestSites is the short form of "quorate chaos run --sites 3".
func TestSites(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	rep, err := Run(t.Context(), RunConfig{Binary: binary(t), Seed: *seedFlag, Sites: 3, Duration: time.Second, Out: &out})
	if err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	t.Logf("\n%s", out.String())
	var passed []string
	for _, c := range rep.Cases {
		if c.Verdict == "pass" && (c.Tasks > 0 || c.Note != "") {
			passed = append(passed, c.Name)
		}
	}
	const want = "silence faults thin payload backlog deadline lease cancel pause incident wipe restore clone fleets hub rotate broadcast week ledgers"
	if got := strings.Join(passed, " "); got != want {
		t.Errorf("the cases %q did their work, want %q", got, want)
	}
}

// A new hub usually rebalances its leaders while the first case submits its tasks.
func TestBacklogCaseOnANewHub(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	cfg := RunConfig{Binary: binary(t), Seed: *seedFlag, Sites: 1, Faults: "backlog", Duration: time.Second, Out: &out}
	if _, err := Run(t.Context(), cfg); err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
}

func TestInvalidSiteSettings(t *testing.T) {
	for want, cfg := range map[string]RunConfig{
		`unknown case "kill"`: {Sites: 3, Faults: "thin,kill"},
		"-1 sites":            {Sites: -1},
		"11 sites":            {Sites: MaxSites + 1},
		"omit --from":         {Sites: 3, Grow: true},
	} {
		if _, err := Run(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", cfg, err, want)
		}
	}
}

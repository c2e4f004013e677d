package crew

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
)

func TestRoster(t *testing.T) {
	for _, c := range []struct {
		Roster
		want string
	}{
		{Roster{Agents: []string{"claude=3", "codex"}, Review: []string{"codex", "gemini"}}, "claude=3 codex=1 gemini=0 [codex gemini]"},
		{Roster{Command: "x", ReviewCommand: "y"}, "command=1 review-command=0 [review-command]"},
		{Roster{Command: "x", Agents: []string{"4"}}, "command=4 []"},
		{Roster{Command: "x", Agents: []string{"claude=2"}}, "claude=2 command=1 []"},
		{Roster{ACP: []string{"goose=goose acp"}, Args: []string{"goose=--name 'a b'"}}, "goose=1 []"},
		{Roster{}, "no agent is given"},
		{Roster{Agents: []string{"claud=2"}}, `unknown agent "claud"`},
		{Roster{Agents: []string{"command=2"}}, `unknown agent "command"`},
		{Roster{Agents: []string{"claude=0"}}, "1 to 64 slots"},
		{Roster{Agents: []string{"claude=64", "codex=1"}}, "1 to 64 slots"},
		{Roster{Agents: []string{"claude", "claude"}}, "twice"},
		{Roster{Agents: []string{"claude"}, Args: []string{"codex=-m x"}}, "not used"},
		{Roster{ACP: []string{"../x=y"}}, "use NAME=CMD"},
	} {
		agents, reviewers, err := c.Build(nil)
		got := fmt.Sprint(reviewers)
		for i := len(agents) - 1; i >= 0; i-- {
			got = fmt.Sprintf("%s=%d %s", agents[i].Name, agents[i].Slots, got)
		}
		if err == nil && got != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %s, %v; want %s", c.Roster, got, err, c.want)
		}
	}
}

func TestParseUntil(t *testing.T) {
	now := time.Date(2026, 12, 31, 22, 0, 0, 0, time.UTC)
	for in, want := range map[string]time.Duration{"07:00": 9 * time.Hour, "23:30": 90 * time.Minute, "22:00": 24 * time.Hour, "8h": 8 * time.Hour,
		"2027-01-01T01:00:00+02:00": time.Hour, "25:00": 0, "-1h": 0, "2020-01-01T00:00:00Z": 0, "7": 0} {
		if got, err := ParseUntil(in, now); (err != nil) != (want == 0) || err == nil && got.Sub(now) != want {
			t.Errorf("%s: %v, %v", in, got, err)
		}
	}
}

func TestVerdictAndQuestion(t *testing.T) {
	for message, want := range map[string]string{"Good.\n\n**Verdict:** Approved.\n": "approve", "LGTM": "approve", "```\nVERDICT: changes\n```": "changes",
		"VERDICT: approve\nOn second thought, no.": "", "VERDICT: do not approve": "", `Your last line must be "VERDICT: approve"`: "", "": ""} {
		if approved, ok := verdictIn(message); approved != (want == "approve") || ok != (want != "") {
			t.Errorf("%q: %t, %t", message, approved, ok)
		}
	}
	for message, want := range map[string]bool{"Done.": false, "Why?\nBecause.": false, "Used `a ? b : c` and /x?y=1.": false,
		"?? new.go": false, "?   \tshop\t[no test files]": false, "Use `x`?": true, "Which one? Let me know.": true, "Which one?\n\n1. Euros\n2. Dollars": true, "Done:\n- a\n- b": false, "**Euros or dollars?**\n": true,
		"QUESTION: which one\n- a\n- b": true, instructions: false} {
		if got := questionIn(driver.Outcome{Message: message}); (got != "") != want {
			t.Errorf("%q: %q", message, got)
		}
	}
}

func TestRestartAfterACrashKeepsTheBudget(t *testing.T) {
	var halted error
	r := &runner{Config: Config{Backlog: "shop", Budget: 2}, home: t.TempDir(), halt: func(err error) { halted = err }}
	costing := func(usd int) []api.Task {
		task := api.Task{TaskID: "t"}
		task.Checkpoint = &api.Checkpoint{State: fmt.Appendf(nil, `{"cost":{"usd":%d}}`, usd)}
		return []api.Task{task}
	}
	start := func(usd int) *budget {
		b, err := openBudget(r, costing(usd))
		if err != nil || b.begin() != nil {
			t.Fatal(err)
		}
		b.observe(costing(usd))
		return b
	}
	start(5)
	b := start(6)
	if b.update("t", backlog.Cost{USD: 7}); halted == nil {
		t.Error("the restart got a new budget")
	}
	if halted = b.finish(); start(7).resumed || halted != nil {
		t.Errorf("the next run did not: %v", halted)
	}
}

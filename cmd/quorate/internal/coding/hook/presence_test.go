package hook

import (
	"testing"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/process"
)

func TestOnlyTheSameTerminalReplacesAConversation(t *testing.T) {
	daemon, one, two := process.ID{PID: 1}, process.ID{PID: 2}, process.ID{PID: 3} // of no host, so never dead
	now := time.Now()
	for name, c := range map[string]struct {
		change func(old, next *presence)
		want   bool
	}{
		"/new":                      {func(_, _ *presence) {}, true},
		"a second terminal":         {func(_, next *presence) { next.Terminals = []process.ID{one, two} }, false},
		"unknown terminals":         {func(old, next *presence) { old.Terminals, next.Terminals = nil, nil }, false},
		"a turn that continues":     {func(old, next *presence) { old.Idle, next.Source = false, "fork" }, false},
		"the user went back":        {func(old, _ *presence) { old.Seen = now.Add(time.Second) }, false},
		"a second start of Claude":  {func(old, next *presence) { old.Program, next.Program = coding.ClaudeCode, coding.ClaudeCode }, false},
		"/clear after an interrupt": {func(old, next *presence) { old.Idle, next.Source, next.Process = false, "clear", one }, true},
	} {
		old := presence{Program: coding.Codex, Process: daemon, Terminals: []process.ID{one}, Idle: true, Seen: now.Add(-time.Second)}
		next := presence{Program: coding.Codex, Process: daemon, Terminals: []process.ID{one}, Started: now, Source: "startup"}
		if c.change(&old, &next); next.replaces(&old) != c.want || old.dead() {
			t.Errorf("%s: replaces is %t, dead is %t", name, !c.want, old.dead())
		}
	}
}

func TestCodexTerminalsAreFoundByDirectory(t *testing.T) {
	for _, c := range []struct {
		args []string
		cwd  string
		want bool
	}{
		{[]string{"codex"}, "/shop", true},
		{[]string{"codex"}, "/other", false},
		{[]string{"codex"}, "", true},
		{[]string{"codex", "--cd=/shop"}, "/other", true},
		{[]string{"codex", "app-server", "daemon"}, "/shop", false},
	} {
		if mayShow(c.args, c.cwd, "/shop") != c.want {
			t.Errorf("%v in %q: %t", c.args, c.cwd, !c.want)
		}
	}
}

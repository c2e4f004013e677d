package hook

import (
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/process"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
)

// presence records whether a session is still in use. The user's other sessions read it.
type presence struct {
	Program string     `json:"program,omitempty"` // name from coding.Agents
	Process process.ID `json:"process,omitzero"`  // the process that sends the session's events
	// Verified is true if the process is known to be the agent: it has the agent's name, or sent several events.
	Verified bool `json:"verified,omitempty"`
	// Terminals lists the user interface processes that may be showing the session. It is empty if they are unknown.
	Terminals []process.ID `json:"terminals,omitempty"`

	Source  string    `json:"source,omitempty"` // see coding.Event
	Started time.Time `json:"started,omitzero"`
	Seen    time.Time `json:"seen,omitzero"` // time of the last activity

	Idle       bool `json:"idle,omitempty"`       // the agent is waiting for its user
	Unanswered bool `json:"unanswered,omitempty"` // the agent has not finished its reply to the last prompt
	Limited    bool `json:"limited,omitempty"`    // the agent stopped at its usage limit
	Closed     bool `json:"closed,omitempty"`     // the session ended, but the cluster may not know that yet
	Quit       bool `json:"quit,omitempty"`       // the user ended the session

	Log string `json:"log,omitempty"` // path of Claude Code's transcript, for detectLimit; never shared
}

// processNames lists the names of each agent's process.
var processNames = map[string][]string{
	coding.ClaudeCode: {"claude"}, coding.Codex: {"codex"}, coding.Gemini: {"gemini"}, coding.OpenCode: {"opencode"},
	coding.Cursor: {"cursor-agent"}, coding.Antigravity: {"agy"},
}

// observe updates the presence for a new event.
func (p *presence) observe(e coding.Event) {
	p.Program, p.Closed = e.Agent, e.Kind == coding.End
	p.Quit = p.Closed && e.Quit
	if e.Agent == coding.ClaudeCode && e.Subagent == "" && e.Transcript != "" {
		p.Log = e.Transcript
	}
	if p.Closed {
		return
	}
	p.Seen = time.Now()
	if p.Started.IsZero() {
		p.Started = p.Seen
	}
	switch e.Kind {
	case coding.Start:
		if e.Source != "compact" { // compaction can happen in the middle of a turn
			p.Started, p.Source = p.Seen, e.Source
		}
	case coding.Prompt:
		p.Idle, p.Unanswered = false, true
	case coding.Edit, coding.Command, coding.Tool:
		p.Idle, p.Limited = false, false
	case coding.Stop:
		p.Idle, p.Unanswered = true, false
	case coding.Limit:
		p.Idle, p.Limited = true, true
	}
	c, _ := process.FindCaller(processNames[e.Agent]...)
	if same := c.ID == p.Process; !same || e.Kind == coding.Prompt {
		p.Terminals = terminalsOf(&c, e.Dir)
	}
	p.Process, p.Verified = c.ID, c.Named || c.ID == p.Process
}

// terminalsOf returns the processes that may be showing a session whose events c sends. The Codex CLI runs the
// conversations of all terminals in one daemon, and its events do not identify the terminal.
func terminalsOf(c *process.Caller, dir string) []process.ID {
	switch {
	case !c.Named:
		return nil
	case slices.Contains(c.Args, "--managed-daemon"):
		dir = worktree.Resolve("", dir)
		return process.Find("codex", func(args []string, cwd string) bool { return mayShow(args, cwd, dir) })
	case hasArgument(c.Args, "app-server", "serve", "web", "acp", "--acp", "stream-json"):
		return nil // an editor or a browser can show several conversations at once
	}
	return []process.ID{c.ID}
}

// mayShow reports whether a Codex process in cwd may be a terminal for a conversation in dir.
func mayShow(args []string, cwd, dir string) bool {
	if len(args) > 1 && hasArgument(args[1:2], "app-server", "exec-server", "exec", "e", "sandbox") {
		return false
	}
	return cwd == "" || cwd == dir || hasArgument(args, "-C", "--cd", "--worktree", "resume", "fork", "agents")
}

func hasArgument(args []string, names ...string) bool {
	return slices.ContainsFunc(args, func(a string) bool {
		name, _, _ := strings.Cut(a, "=")
		return slices.Contains(names, name)
	})
}

// openTerminals returns the session's terminals that have not exited.
func (p *presence) openTerminals() []process.ID {
	return slices.DeleteFunc(slices.Clone(p.Terminals), process.ID.Dead)
}

// dead reports whether the session has certainly ended. A daemon finishes its turn without a terminal.
func (p *presence) dead() bool {
	return p.Closed || p.Verified && p.Process.Dead() || p.Idle && len(p.Terminals) > 0 && len(p.openTerminals()) == 0
}

// follows reports whether p is a conversation of the same program that began after the last activity of old.
func (p *presence) follows(old *presence) bool {
	return p.Program == old.Program && p.Started.After(old.Seen)
}

// replaces reports whether the user has left the conversation old for p, in the same terminal.
func (p *presence) replaces(old *presence) bool {
	if !p.follows(old) || len(p.Terminals) != 1 || !slices.Equal(p.Terminals, old.openTerminals()) {
		return false
	}
	if p.Source == "clear" || p.Source == "resume" || p.Source == "fork" {
		return old.Idle || p.Source == "clear" && p.Process == p.Terminals[0] // an interrupted turn has no Stop event
	}
	return old.Idle && (p.Program == coding.Codex || p.Program == coding.OpenCode) // they report /new as a start
}

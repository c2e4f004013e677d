package main

import "testing"

func TestCodingAgentIn(t *testing.T) {
	for _, c := range []struct {
		want    string
		command []string
	}{
		{"Claude Code", []string{"/usr/bin/claude", "-p"}},
		{"Codex", []string{"npx", "-y", "@openai/codex@latest", "exec"}},
		{"Gemini CLI", []string{"sh", "-c", "jq -r .description | gemini"}},
		{"opencode", []string{"env", "A=1", "opencode", "run"}},
		{"", []string{"python", "worker.py", "--model", "claude"}},
	} {
		if got := codingAgentIn(c.command); got != c.want {
			t.Errorf("%q: %q, want %q", c.command, got, c.want)
		}
	}
}

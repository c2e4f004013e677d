//go:build unix

package driver

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// standInAgent is a shell script that stands in for Claude Code or Codex.
type standInAgent struct {
	Driver
	home string // holds the script, and the arguments and input of its last run
	turn Turn
}

// dollarPerThousand prices the model "m".
func dollarPerThousand(_ context.Context, model string, t Tokens) (float64, bool) {
	return float64(t.input()+t.Out) / 1000, model == "m"
}

func newStandInAgent(t *testing.T, name, script string, args ...string) *standInAgent {
	t.Helper()
	d, err := New(Config{Name: name, Args: args, Price: dollarPerThousand})
	if err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	a := &standInAgent{d, home, Turn{Dir: t.TempDir(), Prompt: "Round totals", Env: []string{"HOME=" + home, "PATH=" + home + ":" + os.Getenv("PATH")}}}
	a.write(t, name, "#!/bin/sh\necho \"$*\" >~/args; pwd >~/dir; cat >~/stdin\n"+script)
	return a
}

func (a *standInAgent) write(t *testing.T, name, text string) {
	t.Helper()
	path := filepath.Join(a.home, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	// These tests are not parallel: a concurrent fork would make the script busy.
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}

func (a *standInAgent) read(name string) string {
	b, _ := os.ReadFile(filepath.Join(a.home, name))
	return strings.TrimSuffix(string(b), "\n")
}

// printLines returns a script that prints lines.
func printLines(lines ...string) string {
	return "cat <<'EOF'\n" + strings.Join(lines, "\n") + "\nEOF\n"
}

func TestArgumentsAndPermissions(t *testing.T) {
	const claudeHead = "-p --output-format stream-json --verbose --include-partial-messages --resume c1 --max-budget-usd "
	for _, c := range []struct {
		name, user  string
		review      bool
		args, shown string
	}{
		{"claude", "--model x", false, claudeHead + "2 --permission-mode acceptEdits --allowedTools=Bash,mcp__quorate --model x", "(--permission-mode acceptEdits --allowedTools=Bash,mcp__quorate)"},
		{"claude", "--allowed-tools Bash(make) Edit --max-budget-usd=1", false, claudeHead + "1 --permission-mode acceptEdits --allowed-tools Bash(make) Edit", "allow (--permission-mode acceptEdits --allowed-tools 'Bash(make)' Edit)"},
		{"claude", "--permission-mode=bypassPermissions --max-budget-usd 9", false, claudeHead + "2 --allowedTools=Bash,mcp__quorate --permission-mode=bypassPermissions", "without permission checks"},
		{"claude", "--dangerously-skip-permissions --tools Bash Edit --model x", true, claudeHead + "2 --permission-mode dontAsk --tools=Read,Grep,Glob --strict-mcp-config --model x", "without shell commands"},
		{"codex", "-m x", false, "exec -s workspace-write --config=approval_policy=never -m x --json resume c1 -", "(-s workspace-write --config=approval_policy=never)"},
		{"codex", `-c sandbox_mode="danger-full-access"`, false, `exec --config=approval_policy=never -c sandbox_mode="danger-full-access" --json resume c1 -`, "without a sandbox"},
		{"codex", "-csandbox_workspace_write.network_access=true", false, "exec -s workspace-write --config=approval_policy=never -csandbox_workspace_write.network_access=true --json resume c1 -", "network_access=true)"},
		{"codex", "--yolo --add-dir /a -m x", true, "exec -s read-only --config=approval_policy=never -m x --json resume c1 -", "read-only sandbox (-s read-only --config=approval_policy=never)"},
	} {
		a := newStandInAgent(t, c.name, "", strings.Fields(c.user)...)
		a.turn.Review, a.turn.Conversation, a.turn.MaxUSD = c.review, "c1", 2
		a.Run(t.Context(), a.turn)
		if got := a.read("args"); got != c.args {
			t.Errorf("%s %s:\n got %s\nwant %s", c.name, c.user, got, c.args)
		}
		if got := a.Permissions(c.review); !strings.Contains(got, c.shown) {
			t.Errorf("%s %s: permissions %q lack %q", c.name, c.user, got, c.shown)
		}
	}
}

func TestNewRejectsBadConfigurations(t *testing.T) {
	for _, c := range []Config{{Name: "clod"}, {Command: "a", ACP: "b"}, {Name: "claude", Args: []string{"hello"}}, {Name: "claude", Args: []string{"--output-format=text"}},
		{Name: "claude", Args: []string{"--max-budget-usd", "NaN"}}, {Name: "codex", Args: []string{"-C/tmp"}}, {Name: "codex", Args: []string{"--"}}} {
		if _, err := New(c); err == nil {
			t.Errorf("%+v is accepted", c)
		}
	}
}

func TestPromptStaysText(t *testing.T) {
	large := "--help\n" + strings.Repeat("é", 300_000)
	for _, c := range [][3]string{{"claude", large, large}, {"codex", large, large}, {"claude", "/clear the cart", " /clear the cart"}} {
		a := newStandInAgent(t, c[0], "")
		a.turn.Prompt = c[1]
		if a.Run(t.Context(), a.turn); a.read("stdin") != c[2] {
			t.Errorf("%s read %.30q, want %.30q", c[0], a.read("stdin"), c[2])
		}
	}
}

func TestUnsafeConversationIsNeverAnArgument(t *testing.T) {
	for _, name := range []string{"claude", "codex"} {
		a := newStandInAgent(t, name, "")
		a.turn.Conversation = "--yolo"
		if out := a.Run(t.Context(), a.turn); out.Status != Forgotten || a.read("args") != "" || a.Interactive("--yolo") != nil || !slices.Contains(a.Interactive("c1"), "c1") {
			t.Errorf("%s: %+v with arguments %q", name, out, a.read("args"))
		}
	}
}

func TestLoginCheck(t *testing.T) {
	const claudeOut, codexOut = `echo '{ "loggedIn": false }'; exit 1`, "echo WARNING >&2; echo Not logged in >&2; exit 1"
	const provider = "\ufeffmodel_provider='p'\r\n[model_providers.p]\r\n"
	for _, c := range []struct{ name, script, config, env, args, want string }{
		{name: "claude", script: `echo '{"loggedIn": true}'`},
		{name: "claude", script: claudeOut, want: "claude auth login"},
		{name: "claude", script: claudeOut, args: "--settings key.json"},
		{name: "claude", script: "touch edited; echo unknown option >&2; exit 2"},
		{name: "claude", script: "exec env no-such-interpreter", want: "cannot start"},
		{name: "claude", env: "PATH=/nowhere", want: "npm install"},
		{name: "claude", args: "--permission-mode plan", want: "cannot edit"},
		{name: "codex", script: "echo Logged in using ChatGPT"},
		{name: "codex", script: codexOut, want: "codex login"},
		{name: "codex", script: codexOut, env: "CODEX_API_KEY=k"},
		{name: "codex", script: codexOut, args: "--oss"},
		{name: "codex", script: codexOut, config: provider},
		{name: "codex", script: codexOut, config: provider + "requires_openai_auth=true", want: "codex login"},
		{name: "codex", script: codexOut, config: provider + "env_key='P_KEY'", env: "P_KEY=k"},
		{name: "codex", script: codexOut, config: provider + "env_key='P_KEY'", want: "set P_KEY"},
		{name: "codex", args: "-s read-only", want: "cannot edit"},
	} {
		a := newStandInAgent(t, c.name, c.script, strings.Fields(c.args)...)
		a.write(t, ".codex/config.toml", c.config)
		err := a.Check(t.Context(), a.turn.Dir, append(a.turn.Env, strings.Fields(c.env)...))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: error = %v", c, err)
		}
		if a.read("stdin") != "" || a.read("dir") == a.turn.Dir {
			t.Errorf("%+v: the check ran in %s with input %q", c, a.read("dir"), a.read("stdin"))
		}
	}
}

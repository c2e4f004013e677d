package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/workspace"
	"github.com/quorate/quorate/node/client"
)

// codingPrograms maps the programs and npm packages of coding agents to their titles.
var codingPrograms = map[string]string{"claude": "Claude Code", "claude-code": "Claude Code", "codex": "Codex",
	"gemini": "Gemini CLI", "gemini-cli": "Gemini CLI", "opencode": "opencode", "opencode-ai": "opencode"}

// launchers are programs that run a command from their arguments.
var launchers = []string{"env", "npx", "bunx", "pnpm", "timeout", "nice", "nohup", "stdbuf", "sh", "bash", "zsh"}

// codingAgentIn returns the title of the coding agent that a command starts, or "".
func codingAgentIn(command []string) string {
	words := command[:1]
	if slices.Contains(launchers, filepath.Base(command[0])) {
		words = strings.Fields(strings.Join(command, " "))
	}
	for _, w := range words {
		name, _, _ := strings.Cut(filepath.Base(strings.Trim(w, `"'();|&`)), "@")
		if title := codingPrograms[strings.TrimSuffix(name, ".exe")]; title != "" {
			return title
		}
	}
	return ""
}

// warnOfCodingAgent explains that a coding agent's exit code does not say whether it did the work.
func warnOfCodingAgent(con console, command []string) {
	if title := codingAgentIn(command); title != "" {
		say(con.err, "warning: %s exits with 0 even if it was denied every edit or only asked a question, and `agent run` then completes the task without any change.\n"+
			"For coding tasks use `quorate crew run`, which completes a task only when its change is tested and merged.\n", title)
	}
}

// taskHeaderEnv returns a function for the environment that makes coding agents name their task in calls to
// the credential proxy. The proxy could not otherwise tell an agent's concurrent tasks apart. Codex reads
// QUORATE_TASK_ID through its settings.
func taskHeaderEnv() func(api.Lease) []string {
	proxied := func(program string) bool { x := logins.OfAgent(program); return x != nil && x.Models != "" }
	claude, gemini := proxied(coding.ClaudeCode), proxied(coding.Gemini)
	return func(l api.Lease) (env []string) {
		add := func(name, separator string) {
			env = append(env, name+"="+strings.TrimPrefix(os.Getenv(name)+separator+"X-Quorate-Task: "+l.TaskID, separator))
		}
		if claude {
			add("ANTHROPIC_CUSTOM_HEADERS", "\n")
		}
		if gemini {
			add("GEMINI_CLI_CUSTOM_HEADERS", ",")
		}
		return env
	}
}

// joinRunner switches a coding agent's login to the token of the `quorate agent run` that started it, so that
// its tool calls and model calls belong to that agent's task. It returns that task, or "".
func (c *localCmd) joinRunner() (task string) {
	token, ok := logins.RunnerToken(c.Login, os.Getenv("QUORATE_AGENT_ID"))
	if task = os.Getenv("QUORATE_TASK_ID"); !ok || task == "" || os.Getenv("QUORATE_CREW") != "" {
		return ""
	}
	c.Token = token
	return task
}

// workspaceTransport tells the MCP server where its client runs.
type workspaceTransport struct {
	next    http.RoundTripper
	header  string
	tree    worktree.Tree
	creator string // the task in whose command the client runs, or ""
}

func withWorkspace(ctx context.Context, next http.RoundTripper, task string) http.RoundTripper {
	w := workspace.Workspace{Task: task}
	t, err := worktree.Of(ctx, "")
	if err == nil {
		w.Repository, w.Tree = t.Repository, t.ID
	}
	return workspaceTransport{next, w.Encode(), t, api.CreatorOf(ctx)}
}

func (w workspaceTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set(workspace.Header, w.header)
	if w.creator != "" {
		r.Header.Set(api.CreatorHeader, w.creator)
	}
	if r.Body != nil && w.tree.Root != "" {
		body, err := io.ReadAll(r.Body)
		if err = errors.Join(err, r.Body.Close()); err != nil {
			return nil, err
		}
		body = coding.ResolveToolPaths(body, w.tree.LinkTarget)
		r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	}
	return w.next.RoundTrip(r)
}

// delegate lets connected coding agents act as this agent until the returned function is called.
func (c *agentRunCmd) delegate(ctx context.Context, con console, cl *client.Client, m *api.Manifest) func() {
	end, err := logins.Delegate(ctx, cl, logins.Login{API: c.API, Token: c.Token}, m)
	if err != nil && ctx.Err() == nil {
		say(con.err, "warning: connected coding agents cannot act as %s, so they reserve files and call models under their own names: %v\n", m.AgentID, err)
	}
	return func() {
		if err := end(); err != nil {
			say(con.err, "warning: the token for connected coding agents is still valid: %v\n", err)
		}
	}
}

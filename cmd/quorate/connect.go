package main

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/connect"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/hook"
	"github.com/quorate/quorate/node/client"
)

// whichAgents holds the arguments shared by connect and disconnect.
type whichAgents struct {
	Agent   []string `arg:"" optional:"" enum:"claude-code,codex,antigravity,gemini-cli,cursor,opencode" help:"Coding agents: claude-code, codex, antigravity, gemini-cli, cursor or opencode. Default: all that are installed."`
	Project bool     `help:"Change the current project's settings instead of your user settings."`
	DryRun  bool     `help:"Show the changes without making them."`
}

type connectCmd struct {
	apiFlags     `embed:""`
	whichAgents  `embed:""`
	Fleet        string `help:"Fleet that the agents belong to; their tokens are restricted to it. Default: the previous choice, or the fleet of your own token."`
	Yes          bool   `short:"y" help:"Do not ask for confirmation."`
	SharePrompts *bool  `negatable:"" help:"Share redacted prompts, the last answer and uncommitted diffs with the cluster, for handoffs. Default: the previous choice, initially on."`

	throughProxy `embed:""`
}

// Help returns the details that --help prints.
func (*connectCmd) Help() string {
	return `Each agent gets its own name and a token with the role agent. Tokens are
stored in private files in your configuration directory, never in the agents'
settings. To connect to an existing cluster, you need the role admin. On a
node's host, set QUORATE_API=unix:DATA-DIR/admin.sock.

Existing settings, comments and symbolic links are preserved. A file that is
invalid, is read-only or belongs to another user is skipped. The command then
prints the lines for you to add, and exits with 1. Settings from --project
work for every user who has connected that agent.

Claude Code and Gemini CLI connect only in folders that you trust. "quorate
doctor" reports whether Codex trusts the hooks. opencode's plugin can be
installed only after opencode has downloaded its own packages, so connect it
again after its first use.`
}

// throughProxy holds the flags that route coding agents' model calls through the cluster.
type throughProxy struct {
	ThroughProxy bool   `help:"Route the agents' model calls through the cluster's credential proxy, so that no agent holds the API key."`
	Local        string `default:"127.0.0.1:7799" help:"Address of quorate local for --through-proxy. It is started if it is not running."`
}

// options converts the flags that connect and disconnect share.
func (w *whichAgents) options(f *apiFlags, con console) *connect.Options {
	return &connect.Options{Agents: w.Agent, Project: w.Project, DryRun: w.DryRun,
		API: f.API, CA: f.TLSCA, Timeout: f.Patience, NewClient: f.clientWithRetry, Out: con.out, Err: con.err}
}

// Run configures the user's coding agents with Quorate's MCP server and hooks.
func (c *connectCmd) Run(ctx context.Context, con console) error {
	o := c.options(&c.apiFlags, con)
	o.SharePrompts, o.ThroughProxy, o.ProxyAddr = c.SharePrompts, c.ThroughProxy, c.Local
	o.Fleet = c.Fleet
	o.Confirm = func(question string) error { return c.confirm(con, question) }
	return o.Connect(ctx)
}

// confirm asks the user for confirmation, unless --yes is set.
func (c *connectCmd) confirm(con console, question string) error {
	if c.Yes {
		return nil
	}
	if !isTerminal(con.in) {
		return usageError{errors.New("cannot ask for confirmation without a terminal; pass --yes")}
	}
	if a := ask(con, "\n"+question); a != "yes" && a != "y" {
		return errors.New("nothing was changed")
	}
	return nil
}

type disconnectCmd struct {
	apiFlags    `embed:""`
	whichAgents `embed:""`
}

// Help returns the details that --help prints.
func (*disconnectCmd) Help() string {
	return `If a settings file has changed since "quorate connect", only the added lines
are removed.

When no agent remains connected, the personal cluster's node is stopped. Its
data stays, and the command prints the location.

On Linux, the service is ~/.config/systemd/user/quorate.service, its data is
in ~/.local/share/quorate, and "journalctl --user -u quorate" shows its log.
On macOS, the service is ~/Library/LaunchAgents/quorate.plist, and its data is
in ~/Library/Application Support/quorate/node.`
}

// Run restores the agents' settings and revokes their tokens.
func (c *disconnectCmd) Run(ctx context.Context, con console) error {
	return c.options(&c.apiFlags, con).Disconnect(ctx)
}

type hookCmd struct {
	Event      hookEventCmd   `cmd:"" default:"1" help:"Handle a coding agent's event from standard input. Installed by quorate connect."`
	InstallGit hookInstallCmd `cmd:"" help:"Install a git pre-commit hook that reports files reserved by others."`
	Explain    hookExplainCmd `cmd:"" help:"Show how the hook classifies a shell line."`
	Restore    hookRestoreCmd `cmd:"" help:"Restore lost uncommitted files from the hook's snapshots."`
	Commit     hookCommitCmd  `cmd:"" hidden:""`
}

type hookEventCmd struct{}

// Help returns the details that --help prints.
func (*hookEventCmd) Help() string {
	return `A connected agent calls the hook at each step:

  - Session start: Registers the session as a separate agent. If there is
    anything to coordinate, summarizes the repository's reservations, open
    tasks and known pitfalls in at most 300 tokens.
  - Before an edit: Reserves the file, or refuses the edit if another agent
    holds it.
  - Before a command: Reserves the files that it writes by name, except those
    that Git ignores. Checks deployments and other effects against the fleet's
    rules.
  - After an edit, a command or a reply: Takes a snapshot of the uncommitted
    files, and releases the committed ones.
  - Session end: Releases the session's files and tasks.

Unknown events from newer agent versions are ignored. "quorate doctor" reports
the most recent one.`
}

func (hookEventCmd) Run(ctx context.Context, con console) error {
	handleHookEvent(ctx, con)
	return nil
}

// hookTimeout limits the total time of the cluster requests for one hook event, because the coding agent
// waits for them. Tests increase it.
var hookTimeout = 3 * time.Second

// handleHookEvent handles one event from a coding agent. An error never blocks the agent.
func handleHookEvent(ctx context.Context, con console) {
	if isTerminal(con.in) {
		say(con.err, "this command is called by coding agents; run `quorate connect` to set them up\n")
		return
	}
	response, err := hook.Handle(ctx, con.in, hookTimeout)
	if err != nil {
		say(con.err, "quorate hook: %v\n", err) // agents show stderr in their debug output
	}
	if response != "" {
		_, _ = io.WriteString(con.out, response+"\n") // the agent parses this JSON, so it is not escaped for a terminal
	}
}

type hookInstallCmd struct {
	Remove bool `help:"Uninstall the hook."`
}

// Help returns the details that --help prints.
func (*hookInstallCmd) Help() string {
	return `The hook refuses an agent's commit that includes another agent's file, and
only warns a person. It covers the repository's checked-out submodules. With a
hook manager:

  - husky: Writes .husky/pre-commit. Commit it; the check does nothing for
    people without Quorate.
  - pre-commit: Writes .git/hooks/pre-commit.legacy, which pre-commit runs.
  - lefthook, overcommit, simple-git-hooks: Prints the command to add to the
    manager's configuration.

Inside the repository, "quorate doctor" warns if Git no longer runs the check.`
}

// Run installs or removes the pre-commit hook.
func (c *hookInstallCmd) Run(ctx context.Context, con console) error {
	return connect.InstallGitHook(ctx, con.out, c.Remove)
}

type hookCommitCmd struct {
	apiFlags `embed:""`
}

func (c *hookCommitCmd) Run(ctx context.Context, con console) error {
	return hook.CheckCommit(ctx, con.err, func() (*client.Client, error) { return c.clientWithRetry(min(c.Patience, time.Second)) })
}

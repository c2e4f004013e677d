package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

type crewRunCmd struct {
	crewFlags `embed:""`
	Test      string `required:"" placeholder:"CMD" help:"Shell command that every commit on the target branch must pass."`
	Setup     string `placeholder:"CMD" help:"Shell command that prepares a worktree before each turn and each test, such as npm ci."`
	Dir       string `env:"-" placeholder:"DIR" help:"Directory of the checkout whose copy the agents, the setup and the tests start in. Default: the current one."`

	NoCommitHooks     bool `help:"Commit without the repository's hooks. The pre-push hook still runs."`
	AllowOutsideFiles bool `help:"Warn instead of refusing to start if the tests use files from your checkout or an installed copy. Changes to those files are merged untested."`
	NoTargetLock      bool `help:"Let git check out or reset the target while an agent works. An agent can then merge into it untested."`

	Agents        []string `placeholder:"NAME=SLOTS" help:"Agents and their numbers of parallel tasks: claude, codex, gemini, opencode, command, or a name from --acp. Default: one slot for --command and each --acp."`
	Command       string   `placeholder:"CMD" help:"Shell command for the agent named command. It gets the prompt on standard input, in the worktree."`
	ACP           []string `name:"acp" sep:"none" placeholder:"NAME=CMD" help:"An agent that speaks the Agent Client Protocol. Repeatable."`
	AgentArgs     []string `sep:"none" placeholder:"NAME=ARGS" help:"More arguments for an agent, such as its model or permissions. Repeatable."`
	Review        []string `placeholder:"NAME" help:"Agents that must approve each change. The first one that is not the author reviews."`
	ReviewCommand string   `placeholder:"CMD" help:"Shell command that reviews each change. Its last line is VERDICT: approve or VERDICT: changes."`

	Into      string `placeholder:"BRANCH" help:"Target branch, which must not be checked out. Default: crew/DATE, created from HEAD."`
	Remote    string `placeholder:"NAME" help:"Git remote that has the target and the tasks' branches. Hosts that share a backlog need it."`
	Worktrees string `placeholder:"DIR" help:"Directory for the worktrees. Default: ~/.local/share/quorate-crew."`

	Budget       *float64      `placeholder:"USD" help:"Stop the agents when the run has cost this much."`
	TaskBudget   *float64      `placeholder:"USD" help:"Fail a task that has cost this much."`
	UnpricedTurn float64       `default:"1" placeholder:"USD" help:"Amount that a turn of unknown cost counts for in both budgets."`
	Until        string        `placeholder:"TIME" help:"Stop the agents at this local time (07:00), or after a duration (8h)."`
	Silence      time.Duration `default:"15m" help:"Stop a turn after this long without output; 0 means never."`
	TestTimeout  time.Duration `default:"1h" help:"Time limit of the test command and of the setup command; 0 means none."`
	KeepRunning  bool          `help:"Wait for new tasks and replies instead of exiting."`
}

// Help returns the details that --help prints.
func (*crewRunCmd) Help() string {
	return `"crew run" prints the target, directory, hooks, signing, budgets and each
agent's permissions, and exits with code 1, without a model call, in these
cases:

  - An agent is not installed or not logged in.
  - The target is checked out, or the remote cannot be reached.
  - The target's commit, or HEAD for a new target, fails the tests twice.
  - The tests use a tracked file from your checkout, as through PATH or an
    editable install. To find out, the run breaks files in a worktree and tests
    again. A file that --test names by its full path only causes a warning.
  - A rehearsed commit fails, or its push to a temporary crew-task/check-*.
  - Another run merges the same backlog somewhere else.

The run exits when every task is finished or needs you, with code 1 if a task
failed. "--until 07:00" stops the agents at that time, and lets queued merges
finish; Ctrl-C stops both. The next run continues the saved work.

An outage uses no attempt. The agent is paused for 5 seconds, and twice as long
each time, up to 5 minutes. After 6 hours, the task needs you.

A --command program runs in the worktree once for each turn, with the whole
request and any feedback on stdin. It edits files, and the crew commits them.
The end of stdout is its message. Its exit code decides the turn:

  0      Finished.
  69     An outage. The task waits, and uses no attempt.
  75     A usage limit. The task waits, and uses no attempt.
  other  Failed. The program gets three more tries.

The last line of stdout may be a JSON object with any of these fields:

  cost_usd             The cost of the turn. Without it, the cost is unknown.
  outcome              "done", or "partial" or "blocked" to hold the change.
  message              Replaces the message.
  retry_after_seconds  The time until a usage limit ends.

QUORATE_TASK_ID names the task. Under a budget, QUORATE_CREW_MAX_USD is the
amount that the turn may spend.`
}

func (c *crewRunCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	cfg, err := c.config(ctx, cl)
	if err != nil {
		return asUsage(err)
	}
	cfg.Out = con.out
	items, err := crew.Run(ctx, cfg)
	if items == nil {
		return err
	}
	say(con.out, "\n")
	board.Report(con.out, items)
	ctx = context.WithoutCancel(ctx) // an interrupted run has a report too
	board.OpenRecord(ctx, ".").PrintNextStep(ctx, con.out, items)
	return err
}

// config validates the flags.
func (c *crewRunCmd) config(ctx context.Context, cl *client.Client) (cfg crew.Config, err error) {
	cfg = crew.Config{Client: cl, Fleet: c.Fleet, Test: c.Test, Setup: c.Setup, Into: c.Into, UnpricedTurn: c.UnpricedTurn,
		Silence: c.Silence, TestTimeout: c.TestTimeout, KeepRunning: c.KeepRunning, AllowOutsideFiles: c.AllowOutsideFiles, NoTargetLock: c.NoTargetLock}
	switch {
	case runtime.GOOS == "windows":
		return cfg, errors.New("a crew cannot run on Windows; use WSL")
	case strings.TrimSpace(c.Test) == "":
		return cfg, errors.New("--test is empty; give the command that runs the tests")
	case c.Silence < 0 || c.TestTimeout < 0:
		return cfg, errors.New("--silence and --test-timeout cannot be negative")
	}
	for _, amount := range []struct {
		flag      string
		given, to *float64
	}{{"budget", c.Budget, &cfg.Budget}, {"task-budget", c.TaskBudget, &cfg.TaskBudget}, {"unpriced-turn", &c.UnpricedTurn, &cfg.UnpricedTurn}} {
		if amount.given == nil {
			continue
		}
		if *amount.to = *amount.given; !(*amount.to > 0) || math.IsInf(*amount.to, 0) {
			return cfg, fmt.Errorf("--%s must be a positive number of US dollars", amount.flag)
		}
	}
	if cfg.Until, err = crew.ParseUntil(c.Until, time.Now()); err != nil {
		return cfg, err
	}
	roster := crew.Roster{Agents: c.Agents, Command: c.Command, ACP: c.ACP, Args: c.AgentArgs, Review: c.Review, ReviewCommand: c.ReviewCommand}
	if cfg.Agents, cfg.Reviewers, err = roster.Build(driver.ClusterPrices(cl)); err != nil {
		return cfg, err
	}
	if cfg.Repo, err = repo.Open(ctx, cmp.Or(c.Dir, "."), c.Remote); err != nil {
		return cfg, err
	}
	if here, err := repo.Open(ctx, ".", ""); err != nil || here.Root != cfg.Repo.Root {
		return cfg, fmt.Errorf("--dir %s is not in the current checkout; change to that directory first", c.Dir)
	}
	cfg.DirChosen, cfg.Repo.NoCommitHooks = c.Dir != "", c.NoCommitHooks
	if cfg.Backlog, err = c.name(ctx); err != nil {
		return cfg, err
	}
	cfg.Dir, err = worktreesDir(c.Worktrees, cfg.Repo.Root)
	return cfg, err
}

// worktreesDir returns the directory for a crew's worktrees. The default is not a cache, because a
// worktree can hold the only copy of an agent's work.
func worktreesDir(dir, checkout string) (_ string, err error) {
	if data := os.Getenv("XDG_DATA_HOME"); dir == "" && filepath.IsAbs(data) {
		dir = filepath.Join(data, "quorate-crew")
	} else if dir == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("%w; set --worktrees", err)
		}
		dir = filepath.Join(home, ".local", "share", "quorate-crew")
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return "", err
	}
	if rel, err := filepath.Rel(checkout, dir); err == nil && filepath.IsLocal(rel) {
		return "", fmt.Errorf("the worktrees would be in your checkout (%s); choose another directory with --worktrees", dir)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(dir) // as the agents and git see it
}

type crewOpenCmd struct {
	crewFlags `embed:""`
	Task      string `arg:"" help:"Task ID, or a unique prefix."`
	Shell     bool   `env:"-" help:"Start your shell instead of the agent."`
	Remote    string `placeholder:"NAME" help:"The git remote that the run used."`
}

// Help returns the details that --help prints.
func (*crewOpenCmd) Help() string {
	return `On exit, the changes are saved to the task's branch, to which you can also
commit directly. Then accept the task, reply to it or retry it.`
}

func (c *crewOpenCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	r, err := repo.Open(ctx, ".", c.Remote)
	if err != nil {
		return asUsage(err)
	}
	t, err := c.find(ctx, cl, c.Task)
	if err != nil {
		return err
	}
	branch, err := crew.Open(ctx, r, &t, c.Shell)
	if err != nil {
		return err
	}
	say(con.out, "The work is saved on the branch %s. To merge it as it is, run: quorate crew accept %s\n", branch, t.TaskID)
	if item := backlog.ItemOf(&t); item.TakesReply() {
		say(con.out, "To continue, run: quorate crew reply %s TEXT\n", t.TaskID)
	} else if item.Status == backlog.Failed {
		say(con.out, "To continue, run: quorate task retry %s\n", t.TaskID)
	}
	return nil
}

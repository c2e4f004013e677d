package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/execagent"
)

type taskReleaseCmd struct {
	apiFlags  `embed:""`
	heldFlags `embed:""`
	ID        string        `arg:"" optional:"" help:"Task ID. Defaults to the current task when the command is started by quorate agent run."`
	After     time.Duration `env:"-" placeholder:"10m" help:"Minimum delay before the task runs again."`
	NotDone   bool          `env:"-" help:"The effect certainly did not happen, so an exactly_once task needs no verification."`
	Reason    string        `env:"-" help:"Why the task is released."`
	JSON      bool          `name:"json" help:"Print JSON."`
}

// Help returns the text that follows the summary in --help.
func (*taskReleaseCmd) Help() string {
	return `Inside a command of "agent run" or "action run", the task is released when that command exits, regardless of its exit code.`
}

// Run releases a task.
func (c *taskReleaseCmd) Run(ctx context.Context, con console) error {
	if c.ID = cmp.Or(c.ID, os.Getenv("QUORATE_TASK_ID")); c.ID == "" {
		return usageError{errors.New("no task ID; give one, or run this inside a command of quorate agent run")}
	}
	o := execagent.Outcome{Verdict: api.VerdictRelease, Error: c.Reason, NotDone: c.NotDone, RetryAfterSeconds: c.After.Seconds()}
	if err := o.Validate(); err != nil {
		return usageError{err}
	}
	file := os.Getenv(execagent.OutcomeFileEnv)
	if file == "" || !c.ownLease() {
		direct := taskEndCmd{oneTask: oneTask{apiFlags: c.apiFlags, ID: c.ID, JSON: c.JSON}, heldFlags: c.heldFlags}
		return direct.end(ctx, con, api.Settlement{Verdict: o.Verdict, Error: o.Error, NotDone: o.NotDone, RetryAfterSeconds: max(c.After, client.MinReleaseDelay).Seconds()})
	}
	// The wrapper reports it, so that no other agent gets the task while the command runs.
	b, err := json.Marshal(o)
	if err != nil {
		return err
	}
	if len(b) > execagent.MaxOutcomeBytes {
		return usageError{errors.New("--reason exceeds 16 KiB; shorten it")}
	}
	if err := os.WriteFile(file, b, 0o600); err != nil || c.JSON {
		return asJSON(con, o, err)
	}
	say(con.err, "task %s will be released when its command exits\n", c.ID)
	return nil
}

// ownLease reports whether the flags name the lease of the command that runs this process.
func (c *taskReleaseCmd) ownLease() bool {
	return c.ID == os.Getenv("QUORATE_TASK_ID") && (c.AgentID == "" || c.AgentID == os.Getenv("QUORATE_AGENT_ID")) &&
		(c.Epoch == 0 || strconv.FormatUint(c.Epoch, 10) == os.Getenv("QUORATE_EPOCH"))
}

// exitCodeFlags give additional meanings to a wrapped command's exit codes.
type exitCodeFlags struct {
	UnknownExit []int `env:"-" placeholder:"CODE" help:"Exit codes after which the effect may have happened, such as 28 for a timeout of curl."`
	NotDoneExit []int `env:"-" placeholder:"CODE" help:"Exit codes after which the effect certainly did not happen, so an exactly_once task needs no verification."`
}

func (f exitCodeFlags) exitCodes() execagent.ExitCodes {
	return execagent.ExitCodes{Unknown: f.UnknownExit, NotDone: f.NotDoneExit}
}

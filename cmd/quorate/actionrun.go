package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/execagent"
)

type actionCmd struct {
	Run actionRunCmd `cmd:"" help:"Declare an action, run a command once the cluster allows it, and report the outcome."`
}

type actionRunCmd struct {
	apiFlags  `embed:""`
	Verb      string         `required:"" placeholder:"ACTION:TARGET" help:"Action to perform and its target."`
	Key       keyFlag        `required:"" placeholder:"KEY" help:"Idempotency key that identifies the side effect."`
	Agent     string         `help:"Agent that requests and performs the action. Default: NAME@HOST, where NAME is the current agent or user."`
	Input     string         `help:"Action input: JSON, @FILE, or - for standard input."`
	Stdin     bool           `help:"Pass standard input (up to 64 MiB) to the command instead of the task's JSON. Its digest is part of the request."`
	Desc      string         `name:"description" help:"Description shown to approvers."`
	Guarantee string         `default:"exactly_once" help:"Delivery guarantee: exactly_once (default), at_least_once or best_effort."`
	Wait      *time.Duration `placeholder:"10m" help:"How long to wait for permission to run; 0s does not wait. Default: no limit."`
	Lease     time.Duration  `default:"60s" help:"Lease duration. If the lease is not renewed in time, the outcome becomes unknown."`
	Fleet     string         `help:"Fleet (tenant) that owns the task."`
	Session   string         `help:"Session ID."`
	termFlags `embed:""`
	logsFlag  `embed:""`
	JSON      bool     `name:"json" help:"Print the final verdict as JSON, including errors, instead of the result."`
	Command   []string `arg:"" passthrough:"" help:"Command to run, after --. Its environment has QUORATE_EPOCH, QUORATE_TASK_ID and QUORATE_IDEMPOTENCY_KEY. Its standard output is the result."`
	logFlags  `embed:""`

	exitCodeFlags `embed:""`
}

// Additional exit codes of action run.
const (
	exitAwaiting = 3
	exitRejected = 4
	exitInDoubt  = 5
)

// Help returns the long help text.
func (*actionRunCmd) Help() string {
	return `The command must exit with 0 if the effect happened, and with another code if it did not. A failed action can be retried once its verifier, if any, confirms the failure. A command that cannot tell should kill itself with a signal (kill -9), which leaves an exactly_once action unknown.

The command line and the --stdin data are part of the request, but the contents of files that the command names are not. Approvers see the request, and a different request with the same key is rejected. Values that look like secrets are redacted before they are sent.

Exit codes:

  0  the effect happened, in this run or an earlier one
  1  the request was denied or the command failed; the effect did not happen
  2  usage error
  3  the action is still waiting after --wait; run the command again
  4  an approver rejected the action
  5  the outcome is unknown

An unknown exactly_once action is resolved by its verify task, its rollback task or a person. If an exactly_once action has a verifier, a failed command also exits with 5, unless --not-done-exit lists its exit code.`
}

// maxStdinBytes limits --stdin. The data is buffered in memory because its digest must be sent
// before the command may run.
const maxStdinBytes = 64 << 20

// intent builds the action request from the flags and reads the --stdin data.
func (c *actionRunCmd) intent(con console) (a api.ActionRequest, stdin []byte, err error) {
	action, target, err := api.SplitCapability(c.Verb)
	if err != nil {
		return a, nil, err
	}
	if err := c.exitCodes().Validate(); err != nil {
		return a, nil, err
	}
	if c.Stdin && c.Input == "-" {
		return a, nil, errors.New("--stdin and --input - cannot both read standard input")
	}
	a = api.ActionRequest{AgentID: cmp.Or(c.Agent, callerName("")+"@"+logins.Hostname()), TaskSpec: api.TaskSpec{Action: action, Target: target, IdempotencyKey: string(c.Key),
		Guarantee: c.Guarantee, Description: c.Desc, FleetID: c.Fleet, SessionID: c.Session, LeaseSeconds: c.Lease.Seconds()}}
	if a.Input, err = readInput("--input", c.Input, con.in); err != nil {
		return a, nil, err
	}
	if c.Stdin {
		if stdin, err = io.ReadAll(io.LimitReader(con.in, maxStdinBytes+1)); err != nil {
			return a, nil, err
		}
		if len(stdin) > maxStdinBytes {
			return a, nil, fmt.Errorf("--stdin: input exceeds %d bytes", maxStdinBytes)
		}
	}
	return a, stdin, c.terms(&a.TaskSpec)
}

// Run runs one action and prints its result.
func (c *actionRunCmd) Run(ctx context.Context, con console) error {
	c.Command = withoutDashes(c.Command)
	if len(c.Command) == 0 {
		return usageError{errors.New("missing command; pass it after --")}
	}
	if err := checkExecutable(c.Command); err != nil { // fail before anyone approves the action
		return usageError{err}
	}
	a, stdin, err := c.intent(con)
	if err != nil {
		return usageError{err}
	}
	c.actor = callerName(c.Agent)
	declare, err := c.client()
	if err != nil {
		return err
	}
	defer declare.Close()
	settle, err := c.clientWithRetry(0) // retry until the outcome is acknowledged
	if err != nil {
		return err
	}
	defer settle.Close()
	wait := time.Duration(-1)
	if c.Wait != nil {
		wait = max(*c.Wait, 0)
	}
	v, err := execagent.Perform(ctx, execagent.ActionConfig{Declare: declare, Settle: settle, Action: a, Command: c.Command, Stdin: stdin, Wait: wait,
		Waiting: func(v api.ActionVerdict) { say(con.err, "%s\n", waitsFor(v)) }, Logger: c.logger(con.err), HideLog: !c.Logs, ExitCodes: c.exitCodes()})
	err = outcome(ctx, declare, &v, err)
	if c.JSON {
		if bad := printJSON(con.out, v); bad != nil {
			return errors.Join(err, bad)
		}
		return err
	}
	if err != nil {
		return err
	}
	if v.Replayed {
		say(con.err, "already completed: task %s\n", v.TaskID)
	}
	if v.Evicted {
		say(con.err, "the result was deleted when the task retention period expired\n")
	}
	if len(v.Result) > 0 {
		say(con.out, "%s\n", display.JSON(v.Result))
	}
	return nil
}

// waitsFor describes why an action may not run yet.
func waitsFor(v api.ActionVerdict) string {
	if v.State == "awaiting_approval" {
		return fmt.Sprintf("task %s awaits approval: another person must run `quorate task approve %[1]s`", v.TaskID)
	}
	return fmt.Sprintf("task %s is %s: run `quorate task why %[1]s` for details", v.TaskID, v.State)
}

// outcome records an API error in v and attaches the matching exit code to it.
func outcome(ctx context.Context, cl *client.Client, v *api.ActionVerdict, err error) error {
	var e *api.Error
	if !errors.As(err, &e) {
		return err
	}
	if v.Error = e; v.TaskID == "" { // the request was rejected
		v.Decision, v.TaskID, v.State = cmp.Or(v.Decision, api.DecisionRefused), e.Task, e.State
	}
	code := map[string]int{"awaiting_approval": exitAwaiting, "unknown_verify_first": exitInDoubt, "action_killed": exitInDoubt}[e.Code]
	if e.Code == "action_ended" && e.State == "cancelled" {
		if t, bad := cl.Task(ctx, e.Task, 0); bad == nil && strings.HasPrefix(t.LastError, "rejected by ") {
			e.Detail += ": " + t.LastError
			code = exitRejected
		}
	}
	if code == 0 {
		return err
	}
	return exitError{err, code}
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/execagent"
)

type actionCmd struct {
	Run actionRunCmd `cmd:"" help:"Declare an intent, run a command once it is answered with go, and confirm or fail it."`
}

type actionRunCmd struct {
	apiFlags  `embed:""`
	Verb      string         `required:"" placeholder:"ACTION:TARGET" help:"What is done, to what."`
	Key       keyFlag        `required:"" placeholder:"KEY" help:"Idempotency key: the name of the effect."`
	Agent     string         `help:"Who performs it, and asks for it; default the user, or the agent whose command this is, at this host."`
	Input     string         `help:"JSON, or @FILE, or - for standard input: what it is done with."`
	Stdin     bool           `help:"Give the command this standard input, up to 64 MiB of it, instead of the task's JSON. Its digest is part of the request."`
	Desc      string         `name:"description" help:"For those who approve."`
	Guarantee string         `default:"exactly_once" help:"exactly_once (default), at_least_once or best_effort."`
	Wait      *time.Duration `placeholder:"10m" help:"How long to wait for the go; default until it is decided, 0s not at all."`
	Lease     time.Duration  `default:"60s" help:"How long the wrapper may be silent before the action is in doubt."`
	Fleet     string         `help:"Tenant."`
	Session   string         `help:"Session ID."`
	termFlags `embed:""`
	logsFlag  `embed:""`
	JSON      bool     `name:"json" help:"Print the cluster's last word as JSON, errors included, instead of the result."`
	Command   []string `arg:"" passthrough:"" help:"The command, behind --. It finds QUORATE_EPOCH, QUORATE_TASK_ID and QUORATE_IDEMPOTENCY_KEY in its environment, and its output is the result. Exit code 0 means that it happened, any other that it did not (the action may be tried again, after its verifier has confirmed that): a command that can't tell ends itself with a signal (kill -9 $$$$), which leaves an exactly_once action unknown."`
	logFlags  `embed:""`

	exitCodeFlags `embed:""`
}

// Exit codes of an action, beside those of every command.
const (
	exitAwaiting = 3
	exitRejected = 4
	exitInDoubt  = 5
)

// Help says what --help does behind the options.
func (*actionRunCmd) Help() string {
	return `The command line is part of the request, and so is what it reads with --stdin: those who approve see it, and another one under the same key is refused. What looks like a secret in it is neither sent nor shown. The files that it names are not part of the request.

Exit codes: 0 it happened, now or before. 1 refused, or the command failed: it did not happen. 2 usage. 3 it still awaits its go, after --wait: run it again. 4 somebody rejected it. 5 nobody knows whether it happened: at exactly_once its verify or rollback settles it, or a person. A failed command of an exactly_once action with a verifier also gives 5, unless --not-done-exit lists its exit code.`
}

// maxStdinBytes bounds what a command is given to read: it is held in memory,
// for the go comes after its digest.
const maxStdinBytes = 64 << 20

// intent is what is declared.
func (c *actionRunCmd) intent(con console) (a api.ActionRequest, stdin []byte, err error) {
	action, target, err := api.SplitCapability(c.Verb)
	if err != nil {
		return a, nil, err
	}
	if err := c.exitCodes().Validate(); err != nil {
		return a, nil, err
	}
	if c.Stdin && c.Input == "-" {
		return a, nil, errors.New("--stdin and --input - can't both read standard input")
	}
	a = api.ActionRequest{AgentID: cmp.Or(c.Agent, asking("")+"@"+hostname()), TaskSpec: api.TaskSpec{Action: action, Target: target, IdempotencyKey: string(c.Key),
		Guarantee: c.Guarantee, Description: c.Desc, FleetID: c.Fleet, SessionID: c.Session, LeaseSeconds: c.Lease.Seconds()}}
	if a.Input, err = readInput("--input", c.Input, con.in); err != nil {
		return a, nil, err
	}
	if c.Stdin {
		if stdin, err = io.ReadAll(io.LimitReader(con.in, maxStdinBytes+1)); err != nil {
			return a, nil, err
		}
		if len(stdin) > maxStdinBytes {
			return a, nil, fmt.Errorf("--stdin: more than %d bytes", maxStdinBytes)
		}
	}
	return a, stdin, c.terms(&a.TaskSpec)
}

// Run runs one action and prints its result.
func (c *actionRunCmd) Run(ctx context.Context, con console) error {
	if len(c.Command) > 0 && c.Command[0] == "--" {
		c.Command = c.Command[1:]
	}
	if len(c.Command) == 0 {
		return usageError{errors.New("give the command behind --")}
	}
	if err := found(c.Command); err != nil { // before anybody approves it
		return usageError{err}
	}
	a, stdin, err := c.intent(con)
	if err != nil {
		return usageError{err}
	}
	c.actor = asking(c.Agent)
	declare, err := c.client()
	if err != nil {
		return err
	}
	defer declare.Close()
	settle, err := c.patient(0) // until it is acknowledged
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
		say(con.err, "done before: task %s\n", v.TaskID)
	}
	if v.Evicted {
		say(con.err, "its result was deleted after the task retention\n")
	}
	if len(v.Result) > 0 {
		say(con.out, "%s\n", jsonText(v.Result))
	}
	return nil
}

// waitsFor says what an action without a go waits for.
func waitsFor(v api.ActionVerdict) string {
	if v.State == "awaiting_approval" {
		return fmt.Sprintf("task %s awaits approval: somebody else consents with `quorate task approve %[1]s`", v.TaskID)
	}
	return fmt.Sprintf("task %s is %s: `quorate task why %[1]s` says what it waits for", v.TaskID, v.State)
}

// outcome gives an error the exit code that scripts know it by, and notes it in
// the verdict.
func outcome(ctx context.Context, cl *client.Client, v *api.ActionVerdict, err error) error {
	var e *api.Error
	if !errors.As(err, &e) {
		return err
	}
	if v.Error = e; v.TaskID == "" { // refused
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

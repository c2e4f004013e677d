package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/execagent"
)

// termFlags are the safety options shared by submit and action run.
type termFlags struct {
	Verify    string   `placeholder:"ACTION[:TARGET]|JSON" help:"Task that checks whether the effect happened."`
	VerifyBy  string   `placeholder:"NAME" help:"Person who resolves an unknown outcome with task resolve; * allows any approver."`
	Rollback  string   `placeholder:"ACTION[:TARGET]|JSON" help:"Task that undoes the effect."`
	OnFailure string   `enum:"nothing,task,session," default:"" help:"What to roll back if the last attempt fails: nothing (default), task or session."`
	Approvers int      `help:"Number of approvals required before the task runs."`
	AllowedBy []string `help:"People allowed to approve. Default: anyone except the submitter and the agent."`
	Snapshot  string   `help:"State of the target before the task, passed to the rollback: JSON or @FILE."`
	Gate      string   `placeholder:"JSON" help:"Quality gate for the result: JSON or @FILE with the fields schema, expression or check."`
	DataClass string   `placeholder:"CLASS" help:"Classification of the data that the task accesses. Default: the fleet's default class."`

	AttemptTimeout time.Duration `help:"Time limit for one attempt, regardless of lease renewals. Default: no limit."`
}

// terms copies the safety flags into the task spec s.
func (c *termFlags) terms(s *api.TaskSpec) (err error) {
	if s.Verify, err = hookFlag("--verify", c.Verify, ""); err != nil {
		return err
	}
	if s.Verify, err = withVerifier(s.Verify, c.VerifyBy); err != nil {
		return err
	}
	s.AttemptTimeoutSeconds = c.AttemptTimeout.Seconds()
	if c.DataClass != "" {
		if s.Compliance, err = json.Marshal(api.Compliance{Classification: c.DataClass}); err != nil {
			return err
		}
	}
	if s.Rollback, err = hookFlag("--rollback", c.Rollback, c.OnFailure); err != nil {
		return err
	}
	if s.Rollback == nil && c.OnFailure == "session" && s.SessionID != "" { // the task itself has nothing to undo
		s.Rollback = json.RawMessage(`{"on_failure":"session"}`)
	}
	if c.Approvers != 0 || len(c.AllowedBy) > 0 {
		if s.Approval, err = json.Marshal(api.Approval{Approvers: c.Approvers, Allowed: c.AllowedBy}); err != nil {
			return err
		}
	}
	if s.Gate, err = readInput("--gate", c.Gate, strings.NewReader("")); err != nil {
		return err
	}
	s.Snapshot, err = readInput("--snapshot", c.Snapshot, strings.NewReader(""))
	return err
}

// withVerifier returns the verify hook with its "person" field set. The hook passed in may be empty.
func withVerifier(verify json.RawMessage, person string) (json.RawMessage, error) {
	if person == "" {
		return verify, nil
	}
	hook := map[string]json.RawMessage{}
	_ = json.Unmarshal(verify, &hook) // verify is empty, or hookFlag has validated it
	if _, ok := hook["person"]; ok {
		return nil, fmt.Errorf("--verify already names a person; remove --verify-by %s", person)
	}
	hook["person"], _ = json.Marshal(person) // cannot fail
	return json.Marshal(hook)
}

// hookFlag parses a hook given as ACTION, ACTION:TARGET or a JSON object.
func hookFlag(name, v, onFailure string) (json.RawMessage, error) {
	v = strings.TrimSpace(v)
	if v == "" {
		return nil, nil
	}
	if !strings.ContainsAny(v[:1], "{[\"") {
		action, target, _ := strings.Cut(v, ":")
		return json.Marshal(api.Hook{Action: action, Target: target, OnFailure: onFailure})
	}
	if f := text.JSON([]byte(v)); f != nil {
		return nil, fmt.Errorf("%s is not JSON: %w", name, f)
	}
	var hook map[string]json.RawMessage
	if json.Unmarshal([]byte(v), &hook) != nil {
		return nil, fmt.Errorf(`%s is %s: want ACTION, ACTION:TARGET or an object such as {"action":"check"}`, name, text.Excerpt([]byte(v)))
	}
	if onFailure == "" {
		return json.RawMessage(v), nil
	}
	encoded, _ := json.Marshal(onFailure)
	if old, ok := hook["on_failure"]; ok && !text.Same(old, encoded) {
		return nil, fmt.Errorf("%s sets on_failure to %s, which conflicts with --on-failure %s", name, old, encoded)
	}
	hook["on_failure"] = encoded
	return json.Marshal(hook)
}

// callerName returns the name to record as the caller. It uses the agent argument if that is set, then the
// agent that runs this command, and finally the user's name.
func callerName(agent string) string {
	return cmp.Or(agent, os.Getenv("QUORATE_AGENT_ID"), logins.User())
}

// byFlag holds the --by flag, which names the person who makes a decision.
type byFlag struct {
	By string `env:"QUORATE_ACTOR" help:"Name to record for the decision. Default: the current agent or user. A submitter cannot approve their own task."`
}

func (f byFlag) name() string { return cmp.Or(f.By, callerName("")) }

// keyFlag is an idempotency key. An empty key is rejected: it usually comes from an unset shell
// variable, and treating it as absent would repeat the effect on every run.
type keyFlag string

// Decode implements kong.MapperValue.
func (k *keyFlag) Decode(ctx *kong.DecodeContext) error {
	if err := ctx.Scan.PopValueInto("key", (*string)(k)); err != nil {
		return err
	}
	if *k == "" {
		return errors.New("the idempotency key is empty; check for an unset shell variable")
	}
	return nil
}

type taskApproveCmd struct {
	oneTask `embed:""`
	byFlag  `embed:""`
	Reason  string `help:"Reason to record in the audit log."`
	Digest  string `help:"The request_digest that you reviewed. Default: the task's current digest."`
}

func (*taskApproveCmd) Help() string {
	return `If the cluster requires authentication, the caller's token or client certificate identifies the approver. Otherwise the cluster trusts the names in the request.

The requester is then --agent, or QUORATE_AGENT_ID (set inside an agent's command), or the operating system user. The approver is --by or QUORATE_ACTOR, and otherwise comes from the same sources.

ann, Ann and ann@host count as the same person. On a machine with a single user account, a second person approves with "--by NAME".`
}

// Run approves a task. A digest identifies the exact request that is approved.
func (c *taskApproveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if c.Digest == "" {
		t, err := cl.Task(ctx, c.ID, 0)
		if err != nil {
			return err
		}
		c.Digest = t.RequestDigest
		for _, x := range t.SimilarEffects {
			say(con.err, "similar earlier effect: %s\n", formatSimilar(x))
		}
	}
	t, err := cl.Approve(ctx, c.ID, api.Judgement{By: c.name(), Reason: c.Reason, Digest: c.Digest})
	return detailFlag{}.show(con, t, err, c.JSON)
}

type taskRejectCmd struct {
	oneTask `embed:""`
	byFlag  `embed:""`
	Reason  string `help:"Reason to record in the audit log."`
}

func (c *taskRejectCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	t, err := cl.Reject(ctx, c.ID, api.Judgement{By: c.name(), Reason: c.Reason})
	return showTask(con, t, err, c.JSON)
}

type taskResolveCmd struct {
	oneTask  `embed:""`
	byFlag   `embed:""`
	As       string `required:"" enum:"completed,not-done,rolled-back" help:"Outcome: completed, not-done or rolled-back."`
	Evidence string `required:"" help:"What you checked and what you found."`
	Result   string `help:"Result of the effect: JSON or @FILE."`
	Epoch    uint64 `help:"Epoch of the attempt that the evidence covers. The command fails if a later attempt exists. Default: the latest."`
}

// Run resolves a task whose outcome is unknown.
func (c *taskResolveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	result, err := readInput("--result", c.Result, con.in)
	if err != nil {
		return usageError{err}
	}
	t, err := cl.Resolve(ctx, c.ID, api.Resolution{As: c.As, Evidence: c.Evidence, By: c.name(), Result: result, Epoch: c.Epoch})
	return showTask(con, t, err, c.JSON)
}

type taskRollbackCmd struct {
	callerFlags `embed:""`
	byFlag      `embed:""`
	ID          string `arg:"" optional:"" task:"" help:"Task ID, short ID or key."`
	Session     string `help:"Roll back every task of this session, newest first."`
	Fleet       string `help:"Fleet of the session."`
	Skip        bool   `name:"skip-irreversible" help:"Skip session steps that have no rollback."`
	Reason      string `help:"Reason to record in the audit log."`
	JSON        bool   `name:"json" help:"Print JSON."`
}

func (*taskRollbackCmd) Help() string {
	return `The cluster undoes each step before the steps that it depends on. Independent steps are undone newest first.

It also undoes steps that started and then failed, timed out or were cancelled, because they may have had an effect. It skips an exactly_once step that was reported or verified as not done, and a step that another workflow still relies on. It waits for a running step to finish and then undoes it. It records and counts the steps that cannot be undone.

A step is in the state rolling_back while its rollback task runs, and rolled_back afterwards.

To know whether a step ever started, the cluster replicates the lease of every task with a rollback or approvers, at any guarantee level.`
}

// Run rolls back a task or a session.
func (c *taskRollbackCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if (c.ID == "") == (c.Session == "") {
		return usageError{errors.New("specify either a task ID or --session")}
	}
	if c.Session != "" {
		t, err := cl.RollbackSession(ctx, c.Session, api.SessionRollback{FleetID: c.Fleet, By: c.name(), Reason: c.Reason, SkipIrreversible: c.Skip})
		return showTask(con, t, err, c.JSON)
	}
	t, err := cl.Rollback(ctx, c.ID, c.name(), c.Reason)
	return showTask(con, t, err, c.JSON)
}

type actionCmd struct {
	Run actionRunCmd `cmd:"" help:"Declare an action, run a command once the cluster allows it, and report the outcome."`

	Submit actionSubmitCmd `cmd:"" help:"Submit a Works With Agents action document, and print its result and audit entry."`
}

func (*actionCmd) Help() string {
	return `If the cluster does not acknowledge a lease renewal in time, "action run" stops its command before the lease expires.

If "action run" dies, the command and its child processes die too. Children that start their own session (setsid) survive.

Unless its rollback starts at once, a failed exactly_once command exits with 5 rather than 1, because the effect may have happened; Go's Client.Action returns ErrInDoubt. Run the action again after verification: it returns the result or makes the next attempt.`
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
	Wait      *time.Duration `placeholder:"DURATION" help:"How long to wait for permission to run; 0s does not wait. Default: no limit."`
	Lease     time.Duration  `default:"60s" help:"Lease duration. If the lease is not renewed in time, the outcome becomes unknown."`
	Fleet     string         `help:"Fleet (tenant) that owns the task."`
	Session   string         `help:"Session ID."`
	Customer  customerFlag   `env:"-" placeholder:"ID" help:"Customer under which the action is listed and charged. Default: that of the task whose command this is."`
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

func (*actionRunCmd) Help() string {
	return `The command must exit with 0 if the effect happened. After any other ending, an exactly_once action is unknown until it is verified or rolled back. List the exit codes that prove that nothing happened in --not-done-exit.

The command line and the --stdin data are part of the request, but the contents of files that the command names are not. Approvers see the request, and a different request with the same key is rejected. Values that look like secrets are redacted before they are sent.

Exit codes:

  0  the effect happened, in this run or an earlier one
  1  the request was denied or the command failed; the effect did not happen, or is being rolled back
  2  usage error
  3  the action is still waiting after --wait; run the command again
  4  an approver rejected the action
  5  the outcome is unknown

An unknown exactly_once action is resolved by its verify task, its rollback task or a person. A failed exactly_once command also exits with 5, unless its rollback has started or --not-done-exit lists its exit code.`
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
		Guarantee: c.Guarantee, Description: c.Desc, FleetID: c.Fleet, SessionID: c.Session, Customer: string(c.Customer), LeaseSeconds: c.Lease.Seconds()}}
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
		return errors.Join(err, printJSON(con.out, v))
	}
	if err != nil {
		return err
	}
	if v.Replayed {
		say(con.err, "already completed: task %s\n", v.TaskID)
	}
	if v.Evicted {
		say(con.err, "the result was deleted when the task retention period expired, or pruned for lack of disk space\n")
	}
	if len(v.Result) > 0 {
		say(con.out, "%s\n", display.JSON(v.Result))
	}
	return nil
}

// waitsFor returns a message that explains why an action is not allowed to run yet.
func waitsFor(v api.ActionVerdict) string {
	if v.State == "awaiting_approval" {
		return fmt.Sprintf("task %s awaits approval: another person must run `quorate task approve %[1]s`", v.TaskID)
	}
	return fmt.Sprintf("task %s is %s: run `quorate task why %[1]s` for details", v.TaskID, v.State)
}

// outcome stores an API error in v and returns the error with the matching exit code attached.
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
		if t, bad := cl.Task(ctx, e.Task, 0); bad == nil && cause.Rejected.Matches(t.CauseCode, t.LastError) {
			e.Detail += ": " + t.LastError
			code = exitRejected
		}
	}
	if code == 0 {
		return err
	}
	return exitError{err, code}
}

type taskJudgeCmd struct {
	oneTask `embed:""`
	Verdict string `arg:"" enum:"correct,wrong" help:"correct or wrong. A wrong result counts as a failure of the agent; the task stays completed."`
	Reason  string `help:"Why the result is correct or wrong."`
}

func (c *taskJudgeCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	t, err := cl.JudgeTask(ctx, c.ID, api.TaskVerdict{Correct: c.Verdict == "correct", Reason: c.Reason})
	return showTask(con, t, err, c.JSON)
}

// verdictRows returns the row that shows a task's verdict, if it has one.
func verdictRows(v *api.TaskVerdict) [][]string {
	switch {
	case v == nil:
		return nil
	case v.Correct:
		return [][]string{{"verdict", "correct"}}
	}
	return [][]string{{"verdict", "wrong"}}
}

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/execagent"
)

type submitCmd struct {
	callerFlags   `embed:""`
	What          string        `arg:"" optional:"" name:"action:target" help:"Capability that the task requires."`
	Input         string        `help:"Task input: JSON, @FILE, or - for standard input."`
	Description   string        `help:"Human-readable description."`
	Guarantee     string        `help:"Delivery guarantee: best_effort, at_least_once (default) or exactly_once."`
	Key           keyFlag       `placeholder:"KEY" help:"Idempotency key. Resubmitting with the same key returns the same task. With --lines, it is the prefix of each task's key."`
	Priority      string        `help:"Priority: low, normal (default), high or critical."`
	After         []string      `task:"" help:"IDs or keys of tasks that must complete first."`
	Deadline      time.Duration `help:"Time out the task if it has not finished within this duration."`
	Delay         time.Duration `help:"Delay before the task may start."`
	Lease         time.Duration `help:"Lease duration. The agent loses the task unless it renews within this time."`
	MaxRetries    *int          `help:"Maximum number of retries after the first attempt. Default: 3, or 35 in an outage."`
	Fleet         string        `help:"Fleet (tenant) that owns the task."`
	Sites         []string      `env:"-" placeholder:"PATTERN" help:"Submit the task to each site whose name matches, such as 'shop-*' or '*', and print one summary. Repeat the command with the same --key for the current results."`
	Session       string        `help:"Session ID."`
	Customer      customerFlag  `env:"-" placeholder:"ID" help:"Customer under which the task, and all that it causes, is listed and charged. Default: that of the task whose command this is, or of --parent."`
	affinityFlags `embed:""`
	limitFlags    `embed:""`
	termFlags     `embed:""`
	detailFlag    `embed:""`
	Skip          bool    `help:"Skip the task instead of failing it if an --after dependency fails."`
	File          string  `placeholder:"TASKS.jsonl" help:"Submit tasks from a file (- for standard input) of JSON Lines, concatenated objects or an array. A line looks like {\"input\":{\"n\":1}}. The capability and other flags set defaults for each task. A syntax error in a file submits nothing; a rejected task does not stop the others."`
	Lines         *string `env:"-" placeholder:"FILE" help:"Submit one task for each line of a text file (- for standard input). The task's input is the line as a JSON string."`
	Wait          bool    `help:"Wait for the tasks to finish, and exit with 1 unless all complete."`
	JSON          bool    `name:"json" help:"Print JSON."`
}

// affinityFlags choose a task's preferred agent. The key is not read from the environment: agent run
// sets QUORATE_AFFINITY, and the tasks that a command submits must not inherit the key unasked.
type affinityFlags struct {
	Affinity     string        `env:"-" placeholder:"KEY" help:"Prefer the agent that last served this key, such as a conversation or repository."`
	AffinityWait time.Duration `env:"-" placeholder:"DURATION" help:"How long to wait for the preferred agent before any idle agent may take the task. Default: 0s. Requires --affinity or --parent."`
	Parent       string        `env:"-" placeholder:"ID" task:"" help:"Parent task. Without --affinity, the task prefers the parent's agent."`
}

func (*submitCmd) Help() string {
	return `With --lines, a command of "agent run" gets its line in QUORATE_TASK_INPUT. Begin its script with "exec </dev/null": standard input holds the task, which programs such as ffmpeg and ssh would read. Empty lines are skipped, and all other text is kept, including spaces. The file is UTF-8 or UTF-16, with LF or CRLF, and at most 32 MiB. It is read to its end first: if a line contains NUL, is wrongly encoded or exceeds 64 KiB, nothing is submitted.

To make such a batch resumable, add --key. A task's key is then KEY:LINE, so the same command submits only the lines that have no task yet, in any order. A line's second occurrence has the key KEY#2:LINE. A line is replaced by its digest if the key would exceed 512 bytes, or if it has a control character or trailing white space. To run the failures again, use "task retry".

Keys expire with their tasks, by default a day after they finish, and the command then runs those lines again. Add --session, which keeps early tasks for up to 30 days while the batch runs, and give the node a --task-retention that covers your last repeat. On one machine, "quorate batch" needs no node, and nothing expires.`
}

// Run submits one task or a file of tasks.
func (c *submitCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	namesFleet := c.Fleet != "" && c.Fleet != os.Getenv("QUORATE_FLEET")
	if c.Sites != nil && (c.File != "" || namesFleet) {
		return usageError{errors.New("--sites submits one task to many sites; omit --file and --fleet")}
	}
	if c.Sites == nil && strings.Contains(c.Fleet, "*") {
		say(con.err, "warning: --fleet takes a name, not a pattern; to address many sites, use --sites '%s'\n", c.Fleet)
	}
	if c.Lines != nil {
		return c.lines(ctx, con, cl)
	}
	if c.File != "" {
		return c.file(ctx, con, cl)
	}
	spec, err := c.spec(con.in)
	if err != nil {
		return usageError{err}
	}
	if len(spec.Verify) > 0 && !api.ExactlyOnce(spec.Guarantee) {
		say(con.err, "warning: only exactly_once tasks are verified, so this task may run twice; add --guarantee exactly_once\n")
	}
	if c.Sites != nil {
		return c.broadcast(ctx, con, cl, spec)
	}
	v, key, err := cl.SubmitReturningKey(ctx, spec)
	if err != nil {
		return adviseKey(err, key)
	}
	warnOfPause(con, v.Paused)
	if !c.Wait {
		if c.JSON {
			return printJSON(con.out, v)
		}
		say(con.out, "%s\n", v.TaskID)
		return nil
	}
	return adviseAfterSubmit(showOutcome(ctx, con, cl, v.TaskID, c.JSON, c.detailFlag), v.TaskID, key)
}

// warnOfPause prints the pause that a submission's verdict names, if any.
func warnOfPause(con console, pause string) {
	if pause != "" {
		say(con.err, "warning: %s; its tasks wait until it is resumed (see `quorate pause --list`)\n", shownLine(pause))
	}
}

// showOutcome waits for a task and prints it. It returns an error unless the task completes.
func showOutcome(ctx context.Context, con console, cl *client.Client, id string, inJSON bool, detail detailFlag) error {
	done := explainTaskWait(ctx, cl, id)
	t, err := cl.Wait(ctx, id)
	done()
	if errors.Is(err, context.Canceled) {
		return problem(err).WithHint("task %s is still submitted; `quorate task why %[1]s` shows what it is waiting for", id)
	}
	if err := detail.show(con, t, err, inJSON); err != nil {
		return err
	}
	if t.State != "completed" {
		return api.Errorf(409, 5, "not_completed", api.RetryNo, "task %s ended %s: %s", t.TaskID, t.State, t.LastError)
	}
	return nil
}

func (c *submitCmd) spec(in io.Reader) (api.TaskSpec, error) {
	action, target, err := api.SplitCapability(c.What)
	if err != nil {
		return api.TaskSpec{}, err
	}
	spec, err := c.options(in)
	spec.Action, spec.Target = action, target
	return spec, err
}

// options builds a task from the flags, without its capability.
func (c *submitCmd) options(in io.Reader) (api.TaskSpec, error) {
	spec := api.TaskSpec{Description: c.Description, Guarantee: c.Guarantee, IdempotencyKey: string(c.Key),
		Priority: c.Priority, After: c.After, FleetID: c.Fleet, SessionID: c.Session, LeaseSeconds: c.Lease.Seconds(),
		Affinity: c.Affinity, AffinityWaitSeconds: c.AffinityWait.Seconds(), ParentTaskID: c.Parent, Customer: string(c.Customer)}
	var err error
	if spec.Input, err = readInput("--input", c.Input, in); err != nil {
		return spec, err
	}
	if spec.Limit, err = c.taskLimit(); err != nil {
		return spec, err
	}
	now := time.Now()
	if c.Deadline > 0 {
		spec.Deadline = new(now.Add(c.Deadline))
	}
	if c.Delay > 0 {
		spec.NotBefore = new(now.Add(c.Delay))
	}
	if c.MaxRetries != nil {
		spec.RetryPolicy = &api.RetryPolicy{MaxRetries: c.MaxRetries}
	}
	if c.Skip {
		spec.OnDependencyFailure = "skip"
	}
	return spec, c.terms(&spec)
}

type taskCmd struct {
	Get       taskGetCmd       `cmd:"" help:"Show a task."`
	List      taskListCmd      `cmd:"" help:"List, search or count tasks."`
	Cancel    cancelCmd        `cmd:"" help:"Cancel tasks, a task tree or a session."`
	Retry     taskRetryCmd     `cmd:"" help:"Retry tasks that did not complete, or wake a suspended one."`
	Dismiss   taskDismissCmd   `cmd:"" help:"Take tasks off the list of dead letters."`
	Purge     taskPurgeCmd     `cmd:"" help:"Erase and delete finished tasks."`
	Fork      taskForkCmd      `cmd:"" help:"Run a copy of a task from a step, without repeating its effects."`
	Wait      taskWaitCmd      `cmd:"" help:"Wait for tasks, and exit with 1 unless all complete."`
	Output    taskOutputCmd    `cmd:"" help:"Print the results or whole output of finished tasks."`
	Watch     taskWatchCmd     `cmd:"" help:"Follow a task until it finishes."`
	Why       taskWhyCmd       `cmd:"" help:"Explain a task's state and what it is waiting for."`
	Logs      taskLogsCmd      `cmd:"" help:"Show the tail of a task's output, also while it runs."`
	Steps     taskStepsCmd     `cmd:"" help:"List a task's steps."`
	Values    taskValuesCmd    `cmd:"" help:"Show the values that a task has published."`
	Signal    taskSignalCmd    `cmd:"" help:"Send a signal to a task."`
	Questions taskQuestionsCmd `cmd:"" help:"List the questions that await an answer."`
	Answer    taskAnswerCmd    `cmd:"" help:"Answer a task's question."`
	Readdress taskReaddressCmd `cmd:"" help:"Let another person answer a task's question."`
	Stream    taskStreamCmd    `cmd:"" help:"Print the text that a task's steps stream, until the task finishes."`
	File      taskFileCmd      `cmd:"" help:"Download a file that a task has stored."`
	Ticket    taskTicketCmd    `cmd:"" help:"Create an expiring URL for a task's progress, or its whole stream and files."`
	Complete  taskCompleteCmd  `cmd:"" help:"Mark a held task as completed."`
	Fail      taskFailCmd      `cmd:"" help:"Mark a running task's current attempt as failed."`
	Release   taskReleaseCmd   `cmd:"" help:"Return a held task to the queue without using an attempt."`
	Approve   taskApproveCmd   `cmd:"" help:"Approve a task that awaits approval."`
	Reject    taskRejectCmd    `cmd:"" help:"Reject a task that awaits approval."`
	Judge     taskJudgeCmd     `cmd:"" help:"Mark a completed task's result as correct or wrong."`
	Resolve   taskResolveCmd   `cmd:"" help:"Record the outcome of an unknown task or a failed rollback."`
	Rollback  taskRollbackCmd  `cmd:"" help:"Undo the effects of a task or a session."`
}

// oneTask holds the flags of commands that operate on one task.
type oneTask struct {
	callerFlags `embed:""`
	ID          string `arg:"" task:"" help:"Task ID, short ID or key."`
	JSON        bool   `name:"json" help:"Print JSON."`
}

type taskGetCmd struct {
	oneTask    `embed:""`
	detailFlag `embed:""`
	Wait       time.Duration `help:"Wait up to this long for the task to finish."`
}

func (*taskGetCmd) Help() string {
	return `At a terminal, it shows the state, a label and the result; --all adds the whole input, key, steps and other fields. A task that awaits approval is always shown whole.`
}

func (c *taskGetCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if c.Wait > 0 {
		defer explainTaskWait(ctx, cl, c.ID)()
	}
	t, err := cl.Task(ctx, c.ID, c.Wait)
	detail := detailFlag{All: c.All || t.State == "awaiting_approval"} // an approver must see the whole request
	if err := detail.show(con, t, err, c.JSON); err != nil || c.JSON {
		return err
	}
	if detail.isBrief(con.out) {
		say(con.out, "%-11s quorate task get %s --all\n", "details", t.TaskID)
	}
	printTraceback(ctx, con, cl, t)
	return nil
}

type taskRetryCmd struct {
	someTasks  `embed:""`
	Dependents bool    `env:"-" help:"Also retry the tasks that ended only because they run --after it, even if it has since completed."`
	FromStep   *string `env:"-" placeholder:"NAME" help:"Also run this step and all later ones again. An effect with the same input is not repeated."`
	Force      bool    `env:"-" help:"Retry a failure although its workflow has gone past it. Check first that the later steps have not replaced it or refunded earlier work. For a keyed run, read the error first: this may pay again."`
}

func (*taskRetryCmd) Help() string {
	return `A retry acts on the whole workflow: the failed steps and children that ended it run again. If other steps ran after the failure, the command names them and changes nothing; then choose --from-step or --force.

If a keyed run's state has changed, the run starts again with the new state. Its sends, and the effects that it calls under the same step names, are not repeated. If it starts another effect, child or send before it has reached them, it fails with retry_needs_choice. --force then makes the new call as well, which pays again.

A keyed run cannot start again after a submission, or an effect in a map or a child. With --force, it finishes with its saved steps and earlier state, receives no further messages, and leaves the key's state unchanged.

A task that was rolled back runs again from its first undone step, and repeats the undone effects under new keys. If an undo task has failed, a retry of its workflow continues the rollback.

A task in backoff runs now, as do the children in backoff that a workflow waits for. With --retrying, the filters select all tasks in backoff.

An effect in state unknown does not run again: its verifier does. With --state unknown, the filters select effects, and the command retries their verifiers that have failed or are in a backoff.

A suspended task replays its handler now, for example after a deploy has removed the step that it waits for.

To run a completed task again, use "task fork".` + bulkHelp + ` Filters also select cancelled and dismissed tasks; add --dead-letters to exclude them.`
}

func (c *taskRetryCmd) Run(ctx context.Context, k *kong.Context, con console, cl *client.Client) error {
	if c.Dependents {
		return c.retryPipeline(ctx, k, con, cl)
	}
	return c.forEach(ctx, con, func() error { return c.run(ctx, k, con, cl) })
}

func (c *taskRetryCmd) run(ctx context.Context, k *kong.Context, con console, cl *client.Client) error {
	alone := c.single(k) && len(c.More) == 0
	switch {
	case c.Force && c.FromStep != nil:
		return usageError{errForceAndFromStep}
	case !alone && (c.Force || c.FromStep != nil):
		return usageError{errors.New("--force and --from-step are choices about one task; name it, without filters or --dry-run")}
	case !c.single(k):
		return c.runBulk(ctx, k, con, cl, api.BulkRetry, "")
	case c.Force:
		t, err := cl.ForceRetry(ctx, c.ID)
		return showTask(con, t, err, c.JSON)
	case c.FromStep == nil:
		t, err := cl.Retry(ctx, c.ID)
		return showTask(con, t, err, c.JSON)
	case *c.FromStep == "":
		return usageError{errEmptyFromStep}
	}
	t, err := cl.RetryFrom(ctx, c.ID, *c.FromStep)
	return showTask(con, t, err, c.JSON)
}

type taskDismissCmd struct {
	someTasks `embed:""`
}

func (*taskDismissCmd) Help() string {
	return `The task keeps its state, but "doctor" and the alerts no longer count it. The ordinary retention applies again, counted from the failure, so an old task is deleted soon.` + bulkHelp
}

func (c *taskDismissCmd) Run(ctx context.Context, k *kong.Context, con console, cl *client.Client) error {
	return c.forEach(ctx, con, func() error { return c.run(ctx, k, con, cl) })
}

func (c *taskDismissCmd) run(ctx context.Context, k *kong.Context, con console, cl *client.Client) error {
	if !c.single(k) {
		return c.runBulk(ctx, k, con, cl, api.BulkDismiss, "")
	}
	t, err := cl.Dismiss(ctx, c.ID)
	if err != nil || c.JSON {
		return asJSON(con, t, err)
	}
	return say(con.out, "dismissed %s\n", t.TaskID)
}

type taskWatchCmd struct {
	oneTask `embed:""`
}

func (*taskWatchCmd) Help() string {
	return `The exit code is 0 even if the task fails. In a script, use "task wait".`
}

// Run prints each observed state change until the task finishes.
func (c *taskWatchCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	last := ""
	for {
		t, err := cl.Task(ctx, c.ID, time.Second)
		if err != nil {
			return err
		}
		if line := fmt.Sprintf("%s epoch %d attempts %d agent %s %s", t.State, t.Epoch, t.Attempts, dash(t.AgentID), short(api.ErrorCause(t.LastError), 80)); line != last {
			last = line
			if c.JSON {
				err = json.NewEncoder(con.out).Encode(t)
			} else {
				err = say(con.out, "%s  %s\n", time.Now().Format(time.TimeOnly), line)
			}
			if err != nil {
				return err
			}
		}
		if t.CompletedAt != nil {
			return nil
		}
	}
}

type taskWhyCmd struct {
	detailFlag `embed:""`
	oneTask    `embed:""`
}

func (c *taskWhyCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	w, err := cl.Why(ctx, c.ID)
	if err != nil || c.JSON {
		return asJSON(con, w, err)
	}
	say(con.out, "%s: %s\n", w.State, w.Summary)
	for _, d := range w.Details {
		say(con.out, "  %s\n", d)
	}
	if c.isBrief(con.out) {
		w.Controls = applicableControls(w.Controls)
	}
	return printControls(con.out, w.Controls)
}

// printControls prints each policy control and its verdict.
func printControls(w io.Writer, list []api.Control) error {
	if len(list) == 0 {
		return nil
	}
	say(w, "\n")
	return printList(w, "CONTROL NAME VERDICT DETAIL", list, func(c api.Control) []string {
		return []string{c.Control, dash(c.Name), c.Verdict, dash(c.Detail)}
	})
}

// showTask prints the result of a request that returns a task.
func showTask(con console, t api.Task, err error, wantJSON bool) error {
	if err != nil || wantJSON {
		return asJSON(con, t, err)
	}
	rows := [][]string{{"task", t.TaskID}, {"state", t.State + "  (L5 " + t.L5 + ", L7 " + t.L7 + ")"}, {"capability", t.Action + ":" + t.Target},
		{"priority", t.Priority}, {"guarantee", t.Guarantee}, {"attempts", strconv.Itoa(t.Attempts)}, {"digest", t.RequestDigest}, {"epoch", strconv.FormatUint(t.Epoch, 10)},
		{"agent", dash(t.AgentID)}, {"created", t.CreatedAt.Format(time.RFC3339)}}
	if t.LastError != "" && t.State != "completed" {
		rows = slices.Insert(rows, 2, []string{"cause", api.ErrorCause(t.LastError)})
	}
	if t.CompletedAt != nil {
		rows = append(rows, []string{"ended", t.CompletedAt.Format(time.RFC3339)})
	}
	rows = append(append(rows, verdictRows(t.Verdict)...), requestRows(&t)...)
	rows = append(rows, historyRows(&t)...)
	if t.ParentTaskID != "" {
		rows = append(rows, []string{"parent", t.ParentTaskID})
	}
	if t.Customer != "" {
		rows = append(rows, []string{"customer", text.Shown(t.Customer)})
	}
	if t.Affinity != "" || t.AffinityWaitSeconds > 0 {
		rows = append(rows, []string{"affinity", formatAffinity(&t.TaskSpec)})
	}
	if t.Limit != nil {
		rows = append(rows, []string{"limit", formatTaskLimit(t.Limit)})
	}
	if n := len(t.Handoffs); n > 0 {
		h := &t.Handoffs[n-1]
		rows = append(rows, []string{"handoff", fmt.Sprintf("%s, %s to %s", h.State, h.From, h.To)})
	}
	for _, f := range []struct{ name, value string }{{"progress", string(t.Progress)}, {"checkpoint", formatCheckpoint(t.Checkpoint)}, {"steps", formatSteps(&t)}, {"error", t.LastError}, {"input", string(t.Input)}} {
		if f.value != "" {
			rows = append(rows, []string{f.name, short(f.value, 200)})
		}
	}
	if len(t.Result) > 0 {
		rows = append(rows, []string{"result", unindent(t.Result)})
	}
	if t.Pruned {
		rows = append(rows, []string{"pruned", formatPruned(&t)})
	}
	for _, r := range rows {
		say(con.out, "%-11s %s\n", r[0], r[1])
	}
	return nil
}

// unindent returns JSON as one line. Its strings are unchanged, because they contain no raw line break or tab.
func unindent(value json.RawMessage) string {
	parts := strings.FieldsFunc(string(value), func(r rune) bool { return r < ' ' })
	for i, part := range parts {
		parts[i] = strings.TrimSpace(part)
	}
	return strings.Join(parts, " ")
}

// formatAffinity formats a task's affinity key and wait.
func formatAffinity(s *api.TaskSpec) string {
	key := cmp.Or(text.Shown(s.Affinity), "the parent's agent")
	return fmt.Sprintf("%s (wait %s)", key, time.Duration(s.AffinityWaitSeconds*float64(time.Second)).Round(time.Millisecond))
}

// formatCheckpoint formats the checkpoint from which the next attempt resumes.
func formatCheckpoint(c *api.Checkpoint) string {
	if c == nil {
		return ""
	}
	return fmt.Sprintf("%d, saved %s ago by %s: %s", c.Version, ago(c.SavedAt), dash(c.AgentID), c.State)
}

type cancelCmd struct {
	someTasks `embed:""`
	Tree      bool   `help:"Also cancel all descendants of the task (by parent_task_id)."`
	Reason    string `help:"Reason to record in the audit log."`
}

func (*cancelCmd) Help() string {
	return `A workflow with undo steps is rolling_back while they run, and ends as rolled_back. "task watch" waits for that.

A finished task cannot be cancelled. To clear a dead letter, use "task dismiss".` + bulkHelp + `

Filters also select the unread messages of keyed workflows, as if each were a ready task that was created when it was sent. A cancelled message becomes a cancelled run, which can be retried.

--session without another filter asks for no confirmation. It cancels the session in one fleet, including the tasks that it submits meanwhile. To undo completed effects, use "task rollback".`
}

// Run cancels a task, a task tree, a session or the tasks that a filter selects.
func (c *cancelCmd) Run(ctx context.Context, k *kong.Context, con console, cl *client.Client) error {
	return c.forEach(ctx, con, func() error { return c.run(ctx, k, con, cl) })
}

func (c *cancelCmd) run(ctx context.Context, k *kong.Context, con console, cl *client.Client) (err error) {
	var v api.Cancelled
	switch {
	case c.ID != "" && c.Session != "":
		return usageError{errors.New("specify either a task ID or --session")}
	case c.Tree && !c.single(k):
		return usageError{errors.New("--tree needs a task, and cannot be combined with --session, other filters or --dry-run")}
	case c.Tree:
		v, err = cl.CancelTree(ctx, c.ID, c.Reason)
	case c.Session != "" && c.onlyFilters(k, "session", "fleet"):
		v, err = cl.CancelSession(ctx, c.Session, api.SessionCancel{FleetID: c.Fleet, Reason: c.Reason})
	case !c.single(k):
		return c.runBulk(ctx, k, con, cl, api.BulkCancel, c.Reason)
	default:
		t, err := cl.Cancel(ctx, c.ID, c.Reason)
		return detailFlag{}.show(con, t, err, c.JSON)
	}
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	say(con.out, "%d cancelled\n", v.Cancelled)
	if len(v.InDoubt) > 0 {
		say(con.err, "outcome unknown or rollback in progress: %s\n", strings.Join(v.InDoubt, " "))
	}
	return nil
}

type taskReleaseCmd struct {
	callerFlags `embed:""`
	heldFlags   `embed:""`
	ID          string        `arg:"" optional:"" task:"" help:"Task ID, short ID or key. Defaults to the current task when the command is started by quorate agent run."`
	After       time.Duration `env:"-" placeholder:"DURATION" help:"Minimum delay before the task runs again."`
	NotDone     bool          `env:"-" help:"The effect certainly did not happen, so an exactly_once task needs no verification."`
	Reason      string        `env:"-" help:"Why the task is released."`
	JSON        bool          `name:"json" help:"Print JSON."`
}

func (*taskReleaseCmd) Help() string {
	return `Inside a command of "agent run" or "action run", the task is released when that command exits, regardless of its exit code.`
}

func (c *taskReleaseCmd) outcome() *execagent.Outcome {
	return &execagent.Outcome{Verdict: api.VerdictRelease, Error: c.Reason, NotDone: c.NotDone, RetryAfterSeconds: c.After.Seconds()}
}

// Validate rejects invalid flags before the task is looked up.
func (c *taskReleaseCmd) Validate() error { return c.outcome().Validate() }

func (c *taskReleaseCmd) Run(ctx context.Context, con console) error {
	if c.ID = cmp.Or(c.ID, os.Getenv("QUORATE_TASK_ID")); c.ID == "" {
		return usageError{errors.New("no task ID; give one, or run this inside a command of quorate agent run")}
	}
	o := c.outcome()
	file := os.Getenv(execagent.OutcomeFileEnv)
	if file == "" || !c.ownLease() {
		cl, err := c.ProvideClient()
		if err != nil {
			return err
		}
		direct := taskEndCmd{oneTask: oneTask{ID: c.ID, JSON: c.JSON}, heldFlags: c.heldFlags}
		return direct.end(ctx, con, cl, api.Settlement{Verdict: o.Verdict, Error: o.Error, NotDone: o.NotDone, RetryAfterSeconds: max(c.After, client.MinReleaseDelay).Seconds()})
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

// approvalHeader names the extra columns shown for tasks that await approval.
const approvalHeader = "REQUESTER KEY COMMAND DESCRIPTION"

func approvalColumns(t *api.Task) []string {
	p, _ := api.PerformanceIn(t.Context)
	return []string{dash(text.Shown(t.SubmittedBy)), dash(short(text.Shown(t.IdempotencyKey), 40)), dash(short(commandLine(p.Command), 80)), listedDescription(t, 80)}
}

// listedDescription shortens a description to n characters. It keeps more of a command's request, whose
// description tells the approver where the command runs.
func listedDescription(t *api.Task, n int) string {
	if _, ok := api.PerformanceIn(t.Context); ok && t.State == "awaiting_approval" {
		n = 1000
	}
	return short(text.Shown(t.Description), n)
}

// requestRows returns rows for a task's requester, key, command and description. Nothing is truncated,
// because an approver must see the whole request.
func requestRows(t *api.Task) (rows [][]string) {
	p, ok := api.PerformanceIn(t.Context)
	command := commandLine(p.Command)
	if ok && p.StdinDigest != "" {
		command += "  (reads sha256:" + p.StdinDigest + ")"
	}
	from := cmp.Or(t.Provenance, new(api.Provenance))
	people := slices.Compact(slices.Sorted(slices.Values(slices.Concat(from.Requesters, from.Creators, from.Sponsors))))
	classes := slices.DeleteFunc(slices.Clone(from.Classes), func(class string) bool { return class == from.DataClass })
	for _, f := range [][]string{{"requester", text.Shown(t.SubmittedBy)}, {"behind it", text.Shown(strings.Join(people, ", "))}, {"data class", text.Shown(from.DataClass)},
		{"other classes", text.Shown(strings.Join(classes, ", "))}, {"result class", text.Shown(from.ResultClass)},
		{"key", text.Shown(t.IdempotencyKey)}, {"command", command}, {"description", text.Shown(t.Description)}} {
		if f[1] != "" {
			rows = append(rows, f)
		}
	}
	return rows
}

// commandLine quotes args for a shell.
func commandLine(args []string) string {
	words := make([]string, len(args))
	for i, a := range args {
		switch {
		case a != "" && !strings.ContainsFunc(a, func(r rune) bool {
			return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_=+:,./@%", r)
		}):
			words[i] = a
		case text.Shown(a) == a:
			words[i] = "'" + strings.ReplaceAll(a, "'", `'\''`) + "'"
		default:
			words[i] = fmt.Sprintf("$'%s'", strings.ReplaceAll(text.Shown(a), "'", `\'`))
		}
	}
	return strings.Join(words, " ")
}

// formatPruned names the parts of a task that were deleted before their retention ended.
func formatPruned(t *api.Task) string {
	if t.Evicted {
		return "the input, steps and result were deleted for lack of disk space"
	}
	return "large inputs and step values were deleted for lack of disk space"
}

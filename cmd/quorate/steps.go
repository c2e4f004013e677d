package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/execagent"
)

type stepCmd struct {
	Name    string   `arg:"" help:"Name of the step. A name that the script uses again becomes NAME~2, NAME~3 and so on."`
	Command []string `arg:"" passthrough:"" help:"Command to run, after --."`
}

func (*stepCmd) Help() string {
	return `Use it in a script that "agent run" starts, on the same host and in the same container. Outside "agent run", it exits with 2 and runs nothing. It needs no address or token: a Unix socket serves only this attempt's steps.

Standard output is printed once a quorum has stored it, as a JSON string, or as {"base64": "…"} if it is not UTF-8. A replay prints the same bytes without running the command. Standard input and standard error pass through unsaved. With pipefail, pass large input as a file, because a replay would break the pipe.

A command that fails is not saved; its output and exit code are passed on. Repeating its command line is another try of the same step.

Output above 1 MiB as JSON (768 KiB if binary) closes the pipe, saves the step as failed and exits with 65. Steps can run in parallel, but a name that is still running also gives 65. Inside step "build", a step is named build/NAME.`
}

func (c *stepCmd) Run(ctx context.Context, con console) error {
	err := execagent.RunStep(ctx, execagent.StepConfig{Name: c.Name, Command: withoutDashes(c.Command), Stdin: con.in, Stdout: con.out, Stderr: con.err})
	if e, ok := errors.AsType[*execagent.StepExit](err); ok {
		return exitError{e, e.Code}
	}
	return err
}

type taskStepsCmd struct {
	oneTask `embed:""`
}

func (c *taskStepsCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	steps, err := cl.AllSteps(ctx, c.ID)
	if err != nil || c.JSON {
		return asJSON(con, map[string][]api.Step{"steps": append([]api.Step{}, steps...)}, err)
	}
	return printList(con.out, "STEP KIND STATE BY AGE CHILD DETAIL", steps, func(s api.Step) []string {
		return []string{s.Name, s.Kind, s.State, dash(s.By), ago(&s.At), dash(s.TaskID), dash(short(stepMark(s)+stepDetail(s), 80))}
	})
}

// stepMark returns a prefix for a step that needs attention.
func stepMark(s api.Step) string {
	switch {
	case s.Undone && s.Kind != api.StepUndo:
		return "(undone) "
	case s.Mismatched:
		return "(mismatched) "
	case s.Unreached:
		return "(unreached) "
	case s.Tries > 1:
		return fmt.Sprintf("(%d tries) ", s.Tries)
	}
	return ""
}

// stepDetail returns a step's outcome, or what it waits for.
func stepDetail(s api.Step) string {
	backoff := s.Kind == api.StepSleep && s.Error != ""
	switch {
	case s.State == api.StepFailed && s.ErrorCode != "":
		return strings.TrimSuffix(s.ErrorCode+": "+s.Error, ": ")
	case s.State == api.StepFailed:
		return s.Error
	case s.SharedWith != "":
		return "undo skipped: shared with task " + s.SharedWith
	case s.UndoBlocked:
		return "its undo could not run"
	case s.Kind == api.StepUndo && s.TaskID != "":
		return "started by a rollback"
	case s.Kind == api.StepUndo && s.Undone:
		return "skipped: nothing to undo"
	case s.Kind == api.StepUndo:
		return "not started"
	case backoff && s.State == api.StepOpen && s.DueAt != nil:
		return "next try at " + s.DueAt.Format(time.RFC3339) + " after: " + s.Error
	case backoff:
		return "backoff after: " + s.Error
	case s.Unread && s.State == api.StepDone:
		return "unread: " + string(s.Value)
	case s.State == api.StepDone:
		return string(s.Value)
	case s.Question != nil:
		return s.Question.Text
	case s.DueAt != nil:
		return "until " + s.DueAt.Format(time.RFC3339)
	}
	return ""
}

// formatSteps formats the number of a task's steps, if it has any.
func formatSteps(t *api.Task) string {
	switch {
	case t.StepCount == 0:
		return ""
	case t.Suspended:
		return fmt.Sprintf("%d, suspended; see `quorate task why %s`", t.StepCount, t.TaskID)
	}
	return fmt.Sprintf("%d; see `quorate task steps %s`", t.StepCount, t.TaskID)
}

// historyRows returns the rows about a task's earlier runs, and about the steps that need attention.
func historyRows(t *api.Task) (rows [][]string) {
	add := func(present bool, name, format string, args ...any) {
		if present {
			rows = append(rows, []string{name, fmt.Sprintf(format, args...)})
		}
	}
	for _, x := range t.SimilarEffects {
		rows = append(rows, []string{"similar", formatSimilar(x)})
	}
	add(t.DeadLetter, "dead letter", "yes; see `quorate task why %s`", t.TaskID)
	add(t.UndoCause != "", "undo cause", "%s; see `quorate task why %s`", t.UndoCause, t.TaskID)
	add(t.SkippedUndos > 0, "skipped undos", "%d, because another workflow shares the work; see `quorate task why %s`", t.SkippedUndos, t.TaskID)
	add(len(t.Callers) > 1, "shared by", "%d workflows, such as %s", len(t.Callers), strings.Join(t.Callers[:min(len(t.Callers), 3)], ", "))
	add(len(t.Versions) > 0, "versions", "%s", text.Shown(strings.Join(t.Versions, ", ")))
	add(t.Revision > 0, "revision", "%d", t.Revision)
	add(t.RunKey != "", "run of key", "%s", text.Shown(t.RunKey))
	add(len(t.Message) > 0, "message", "%s", text.Shown(string(t.Message)))
	add(t.ForkedFrom != "", "forked from", "%s", t.ForkedFrom)
	add(t.Continuations > 0, "continued", "%s", plural(t.Continuations, "time", "times"))
	add(t.UnreadSignals > 0, "unread", "%s; see `quorate task steps %s`", plural(t.UnreadSignals, "signal", "signals"), t.TaskID)
	add(t.MismatchedSteps > 0, "mismatched", "%s; see `quorate task why %s`", plural(t.MismatchedSteps, "step", "steps"), t.TaskID)
	return rows
}

func formatSimilar(x api.SimilarEffect) string {
	input := "another input " + short(text.Shown(string(x.Input)), 200)
	if x.SameInput {
		input = "the same input"
	}
	return fmt.Sprintf("%s (step %q) is %s, with %s", x.TaskID, x.Step, x.State, input)
}

var (
	errEmptyFromStep    = errors.New("--from-step is empty; check for an unset shell variable")
	errForceAndFromStep = errors.New("--force continues from the failure, and --from-step from the given step; choose one")
)

type taskForkCmd struct {
	oneTask  `embed:""`
	FromStep *string `env:"-" placeholder:"NAME" help:"Run this step and all later ones again. By default the copy keeps the steps that a retry would keep."`
	Key      keyFlag `env:"-" placeholder:"KEY" help:"Idempotency key. A repeated command returns the same copy."`
	Force    bool    `env:"-" help:"Continue from the failure although other steps ran after it. Check first that they have not replaced it or refunded earlier work."`
}

func (c *taskForkCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if c.FromStep != nil && *c.FromStep == "" {
		return usageError{errEmptyFromStep}
	}
	if c.Force && c.FromStep != nil {
		return usageError{errForceAndFromStep}
	}
	t, err := cl.Fork(ctx, c.ID, api.ForkRequest{FromStep: *cmp.Or(c.FromStep, new(string)), Key: string(c.Key), Force: c.Force})
	return showTask(con, t, err, c.JSON)
}

type taskSignalCmd struct {
	oneTask `embed:""`
	Name    string  `arg:"" help:"Name of the signal."`
	Value   *string `arg:"" optional:"" help:"JSON, plain text, @FILE, or - for standard input. Default: null."`
	Key     keyFlag `env:"-" placeholder:"KEY" help:"Idempotency key. Signals with the same name and key are delivered once."`
	byFlag  `embed:""`
}

func (c *taskSignalCmd) Run(ctx context.Context, con console, cl *client.Client) (err error) {
	in := api.SignalRequest{Name: c.Name, Key: string(c.Key), By: c.name()}
	if c.Value != nil {
		if in.Value, err = readValue(*c.Value, con.in); err != nil {
			return usageError{err}
		}
	}
	return sendSignal(ctx, con, cl, &c.oneTask, in)
}

func sendSignal(ctx context.Context, con console, cl *client.Client, to *oneTask, in api.SignalRequest) error {
	in.Key = cmp.Or(in.Key, "auto-"+rand.Text()) // a retry after a lost response must not deliver it again
	s, err := cl.Signal(ctx, to.ID, in)
	switch {
	case err != nil || to.JSON:
		return asJSON(con, s, err)
	case s.Kind == api.StepQuestion:
		return say(con.out, "answered %s\n", s.Name)
	case s.Unread:
		return say(con.out, "queued %s\n", s.Name)
	}
	return say(con.out, "delivered %s\n", s.Name)
}

// readValue is like readInput, but an argument that does not begin like a JSON object, array or string may be plain text.
func readValue(arg string, in io.Reader) (json.RawMessage, error) {
	if !isPlainText(arg) {
		return readInput("the value", arg, in)
	}
	if !utf8.ValidString(arg) {
		return nil, errors.New("the value is not UTF-8")
	}
	return json.Marshal(arg)
}

type taskAnswerCmd struct {
	oneTask `embed:""`
	Words   []string `arg:"" name:"[name] value" help:"The question's name, unless the task has only one open question, and the answer: JSON, plain text, @FILE, or - for standard input."`
	byFlag  `embed:""`
}

func (c *taskAnswerCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if len(c.Words) > 2 {
		return usageError{fmt.Errorf("got %d arguments after the task ID; give the answer, or a name and the answer, and quote an answer that has spaces", len(c.Words))}
	}
	value, err := readValue(c.Words[len(c.Words)-1], con.in)
	if err != nil {
		return usageError{err}
	}
	name, err := c.question(ctx, cl)
	if err != nil {
		return err
	}
	return sendSignal(ctx, con, cl, &c.oneTask, api.SignalRequest{Name: name, Value: value, By: c.name()})
}

// question returns the name of the question to answer. Under any other name, the answer would be queued as a signal.
func (c *taskAnswerCmd) question(ctx context.Context, cl *client.Client) (string, error) {
	steps, err := cl.AllSteps(ctx, c.ID)
	if err != nil {
		return "", err
	}
	var open []string
	for _, s := range steps {
		switch {
		case s.Kind != api.StepQuestion:
		case len(c.Words) == 2 && s.Name == c.Words[0]:
			return s.Name, nil
		case s.State == api.StepOpen:
			open = append(open, s.Name)
		}
	}
	switch {
	case len(open) == 0:
		return "", fmt.Errorf("task %s has no open question; `quorate task questions` lists those of all tasks", c.ID)
	case len(c.Words) == 2:
		return "", fmt.Errorf("task %s has no question %q; its open questions are %q", c.ID, c.Words[0], open)
	case len(open) > 1:
		return "", usageError{fmt.Errorf("task %s has the open questions %q; give a name before the answer", c.ID, open)}
	}
	return open[0], nil
}

type taskQuestionsCmd struct {
	apiFlags `embed:""`
	To       string `env:"-" placeholder:"NAME" help:"List only the questions that are addressed to this name or to nobody."`
	Fleet    string `help:"Filter by fleet."`
	onePage  `embed:""`
}

func (c *taskQuestionsCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	page, err := cl.Questions(ctx, api.QuestionFilter{FleetID: c.Fleet, To: c.To, Limit: c.Limit, Cursor: c.Cursor})
	if err != nil || c.JSON {
		return asJSON(con, page, err)
	}
	if len(page.Questions) > 0 && isTerminal(con.out) {
		defer say(con.err, "to answer, run: quorate task answer TASK NAME ANSWER\n")
	}
	defer printNextCursor(con, page.NextCursor)
	return printList(con.out, "TASK NAME CAPABILITY TO AGE DUE QUESTION", page.Questions, func(q api.OpenQuestion) []string {
		due, question := "-", q.Text // not shortened: a person must see what they answer
		if q.DueAt != nil {
			due = q.DueAt.Format(time.RFC3339)
		}
		if len(q.Schema) > 0 {
			question += "  (schema: " + short(string(q.Schema), 200) + ")"
		}
		return []string{q.TaskID, q.Name, q.Action + ":" + q.Target, dash(q.To), ago(&q.AskedAt), due, question}
	})
}

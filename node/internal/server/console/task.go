package console

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/health"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/firstrun"
	"github.com/quorate/quorate/node/internal/work/keyed"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

type taskPage struct {
	*api.Task
	Heading    string // the pending decision, or the task's status
	Why        api.Why
	WhyErr     *api.Error
	Records    []sentence
	RecordsErr *api.Error
	Thread     thread
	Changes    *changes
	May        map[string]bool // allowed actions by name
	Steps      *stepList       // nil if the task has none
	Abridged   bool            // Records omits some
	Incomplete bool            // the search for Records ended early
	Cause      *cause
	Verifier   verification
	Cost       cost
	Published  api.PublishedValues
	Log        []api.AttemptLog
}

// task shows one task: its status, timeline, audit records and available actions.
func (v *visit) task() (*page, error) {
	id := v.r.PathValue("id")
	t, err := tasks.GetOp.Call(v.ctx, v.table, ops.Wait{ID: id})
	if err != nil {
		return nil, err
	}
	x := taskPage{Task: &t, Heading: heading(&t), May: map[string]bool{}}
	for name, a := range actions {
		x.May[name] = v.may(a.uses) == nil
	}
	x.Why, x.WhyErr = load(v, health.WhyOp, id)
	var loading contain.Group
	loading.Go(func() { x.Verifier = v.verificationOf(&t) })
	if t.StepCount > 0 {
		loading.Go(func() { x.Published, _ = load(v, keyed.TaskValuesOp, keyed.TaskValuesInput{ID: id}) }) // on error, omit them
		loading.Go(func() { x.Steps = v.stepsOf(&t) })
	}
	if t.Epoch > 0 {
		loading.Go(func() { x.Log = v.logOf(id) })
	}
	history := v.recordsOf(&t)
	loading.Wait()
	records := history.list
	x.RecordsErr = history.err
	x.Incomplete = history.partial
	x.Thread = threadOf(&t, x.Steps.withStarts(records), v.now, v.r.URL.Query().Get("scale") == "steps", x.Steps.times()...)
	x.Steps.draw(x.Thread.position)
	if x.Abridged = t.StepCount > stepRecordsUpTo; x.Abridged {
		records = slices.DeleteFunc(records, isStepRecord)
		records = records[max(len(records)-historyShown, 0):]
	}
	x.Cause = v.causeOf(&t, x.Steps.failures(), x.Log)
	causes := errorCauses{}
	causes.add(t.LastError)
	for _, s := range x.Steps.failures() {
		causes.add(s.Error)
	}
	for _, r := range slices.Backward(records) {
		x.Records = append(x.Records, describeRecord(r, causes))
	}
	_, x.Cost, _ = v.costs(api.CostFilter{TaskID: t.TaskID, FleetID: v.who.Fleet, By: "task"}, func(*api.Cost) string { return "" }) // on error, omit the cost
	if t.State == "awaiting_approval" {
		x.Changes = v.changed(&t)
	}
	return &page{Name: "task", View: "tasks", Title: stateWord(t.State) + ": " + cut(t.Action+":"+t.Target, 80), Body: x}, nil
}

// logOf returns the retained log output of a task's attempts, or nil if it cannot be read.
func (v *visit) logOf(id string) []api.AttemptLog {
	op := v.table.Named("task_log")
	out, _ := part(v, op, func(ctx context.Context) (any, error) {
		return op.Run(ctx, &ops.Request{Path: func(string) string { return id }})
	})
	log, _ := out.(api.TaskLog)
	return slices.DeleteFunc(log.Attempts, func(a api.AttemptLog) bool { return a.Text == "" })
}

// heading returns the page heading: the pending decision, or the task's status.
func heading(t *api.Task) string {
	what := cut(t.Action, 60) + " " + cut(t.Target, 80)
	who := cut(t.SubmittedBy, 60)
	if who == "" {
		who = "an unidentified caller"
	}
	agent := cut(t.AgentID, 60)
	if t.Role == "saga" {
		what = "session " + cut(t.SessionID, 80)
	}
	switch t.State {
	case "awaiting_approval":
		return "May " + who + " " + what + "?"
	case "unknown":
		return "Did " + agent + " " + what + "? The outcome is unknown."
	case "running":
		return agent + " is running: " + what + "."
	case "assigned":
		return agent + " is assigned but has not started: " + what + "."
	case "ready", "submitted":
		if t.Suspended {
			return "Suspended: " + what + "."
		}
		return "Waiting: " + what + "."
	case "completed":
		return "Done: " + what + "."
	case "failed":
		if t.RollbackFailed {
			return "Rollback failed: " + what + "."
		}
		return "Failed permanently: " + what + "."
	}
	return "Task " + stateWord(t.State) + ": " + what + "."
}

// Open reports whether the task is unfinished.
func (x taskPage) Open() bool { return slices.Contains(openStates, x.State) }

// Follows reports whether the page opens the task's stream by itself.
func (x taskPage) Follows() bool { return x.StepCount <= followedSteps }

// Missing returns the number of approvals that are still needed.
func (x taskPage) Missing() int { return x.ApproversNeeded - len(x.ApprovedBy) }

// Again reports whether the task can be retried.
func (x taskPage) Again() bool {
	if x.UndoCause != "" {
		return !x.Open()
	}
	return x.Suspended || slices.Contains([]string{"failed", "timed_out", "cancelled"}, x.State) && x.Role == "" && !x.RollbackFailed
}

// Forceable reports whether the task's workflow can have gone past its failure.
func (x taskPage) Forceable() bool {
	return !x.Open() && !x.RollbackFailed && (x.StepCount > 0 || x.CreatedByStep)
}

// Repeats reports whether a retry could repeat an external effect: the task is exactly_once and was
// leased before.
func (x taskPage) Repeats() bool { return firstrun.HasStarted(x.Task) && api.ExactlyOnce(x.Guarantee) }

// Undoable reports whether the task can be rolled back.
func (x taskPage) Undoable() bool { return x.State == "completed" && spec.NamesTask(x.Rollback) }

// changes is the difference between a task's input and that of the last completed task with the
// same capability.
type changes struct {
	Last  *api.Task // nil if there is none
	Diff  []change
	Same  []change
	Slow  bool // the search for the last task failed or timed out
	Other *api.Error
}

type change struct {
	Field, Was, Is string
}

// lookBack is the timeout of the search for the last completed task.
const lookBack = 300 * time.Millisecond

func (v *visit) changed(t *api.Task) *changes {
	c := &changes{}
	ctx, cancel := context.WithTimeout(v.ctx, lookBack)
	defer cancel()
	p, err := tasks.ListOp.Call(ctx, v.table, api.TaskFilter{FleetID: t.FleetID, Action: t.Action, Target: t.Target, States: []string{"completed"}, Last: 1})
	if c.Slow = err != nil; c.Slow {
		return c
	}
	was := map[string]string{}
	if len(p.Tasks) > 0 {
		c.Last = &p.Tasks[0]
		fields("", c.Last.Input, was)
	}
	is := map[string]string{}
	fields("", t.Input, is)
	all := maps.Clone(is)
	maps.Copy(all, was)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		x := change{name, was[name], is[name]}
		if x.Was == x.Is {
			c.Same = append(c.Same, x)
		} else {
			c.Diff = append(c.Diff, x)
		}
	}
	return c
}

// maxFields limits the input fields that are compared.
const maxFields = 200

// fields flattens a JSON object into a map from dotted paths to values.
func fields(path string, b json.RawMessage, into map[string]string) {
	if len(into) >= maxFields || len(b) == 0 {
		return
	}
	var object map[string]json.RawMessage
	if json.Unmarshal(b, &object) != nil || len(object) == 0 {
		if path == "" {
			path = "input"
		}
		s := string(b)
		if json.Unmarshal(b, &s) != nil {
			s = string(b)
		}
		into[path] = cut(s, 400)
		return
	}
	for _, name := range slices.Sorted(maps.Keys(object)) {
		below := name
		if path != "" {
			below = path + "." + name
		}
		fields(below, object[name], into)
	}
}

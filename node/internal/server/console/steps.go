package console

import (
	"cmp"
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/steps"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

const (
	rowsShown     = 50 // rows of steps on one page
	seriesFrom    = 9  // numbered steps share one row if there are this many
	childrenRead  = 16 // unfinished children whose state a page shows
	filesShown    = 20
	namesOffered  = 200
	outputsShown  = 3    // streamed steps whose text a page includes
	followedSteps = 1000 // a task with more steps is followed only on request, because its stream repeats them all
)

// stepList is the part of a task's page that shows its durable steps.
type stepList struct {
	Err        *api.Error
	Tabs       []choice
	Find, Show string // the filters
	Rows       []stepRow
	Matches    int // rows on all pages
	From, To   int // positions of the first and the last row
	Prev, Next string
	Seq        uint64 // of the newest change

	InDoubt   effectsInDoubt
	Questions []question
	Signals   []string // names of the signals that the task waits for
	Files     []api.File
	MoreFiles int
	Outputs   []output
	Names     []string // of the first steps, for the forms that start from one

	values []*api.Step // the steps that a worker computed
	failed []api.Step
}

// stepRow is one step, or a series of numbered steps.
type stepRow struct {
	Name, Link   string
	Tool         string // the name of the tool that the step called
	Mark         string // mismatched or unreached
	Word, Stroke string // its state
	Says         string // its value or error, or what it waits for
	Awaited      bool
	Tries        uint32 // 0 for a single try
	Took         time.Duration
	Untimed      bool // an undo that has not run, or whose task cannot be read
	Life         life

	from, to time.Time
	open     bool
	step     *api.Step // nil for a series
}

// output is the text of a streamed step.
type output struct{ Name, Text string }

// stepsOf loads a task's steps, and selects the rows that the URL asks for.
func (v *visit) stepsOf(t *api.Task) *stepList {
	q := v.r.URL.Query()
	l := &stepList{Find: q.Get("find"), Show: q.Get("show")}
	all, e := load(v, steps.OutlineOp, t.TaskID)
	if l.Err = e; e != nil {
		return l
	}
	counts := map[string]int{"": len(all)}
	var matches, streamed []*api.Step
	for i := range all {
		s := &all[i]
		l.Seq = max(l.Seq, s.Seq)
		counts[s.State]++
		if (l.Show == "" || s.State == l.Show) && strings.Contains(s.Name, l.Find) {
			matches = append(matches, s)
		}
		if s.Streamed && s.State == api.StepDone {
			streamed = append(streamed, s)
		}
		l.note(v, t, s)
	}
	here := func(show string, from int) string {
		return link("tasks/"+t.TaskID, "show", show, "find", l.Find, "scale", q.Get("scale"), "from", strings.TrimPrefix(strconv.Itoa(from), "0"))
	}
	for _, tab := range [][2]string{{"all", ""}, {"open", api.StepOpen}, {"failed", api.StepFailed}, {"done", api.StepDone}} {
		l.Tabs = append(l.Tabs, choice{Name: tab[0], Link: here(tab[1], 0), Count: counts[tab[1]], Here: tab[1] == l.Show})
	}
	rows := rowsOf(t, matches, steps.CallbackNamesOf(all), l.Find == "" && (l.Show == "" || len(matches) > rowsShown), l.Show, v.now)
	from, _ := strconv.Atoi(q.Get("from"))
	from = min(max(from, 0), max(len(rows)-1, 0))
	l.Matches, l.From, l.To = len(rows), from+1, min(from+rowsShown, len(rows))
	if l.Rows = rows[from:l.To]; from > 0 {
		l.Prev = here(l.Show, max(from-rowsShown, 0))
	}
	if l.To < len(rows) {
		l.Next = here(l.Show, l.To)
	}
	l.InDoubt = v.effectsInDoubtOf(t.TaskID, openChildrenOf(all))
	v.nameTools(t.TaskID, l.Rows, all)
	v.completeSteps(t, l, streamed[max(len(streamed)-outputsShown, 0):])
	return l
}

// note adds a step to the lists that it belongs to.
func (l *stepList) note(v *visit, t *api.Task, s *api.Step) {
	if len(l.Names) < namesOffered {
		l.Names = append(l.Names, s.Name)
	}
	if s.Kind == api.StepValue {
		l.values = append(l.values, s)
	}
	if s.State == api.StepFailed {
		l.failed = append(l.failed, *s)
	}
	waits := s.State == api.StepOpen && t.CompletedAt == nil
	var f api.File
	switch {
	case waits && s.Question != nil && len(l.Questions) < needShown:
		l.Questions = append(l.Questions, v.Question(api.OpenQuestion{TaskID: t.TaskID, Name: s.Name, Question: *s.Question, AskedAt: s.OpenedAt, DueAt: s.DueAt}))
	case waits && s.Kind == api.StepSignal && !s.Unread && len(l.Signals) < needShown:
		l.Signals = append(l.Signals, s.Name[:max(strings.LastIndexByte(s.Name, '#'), 0)])
	case s.Kind != api.StepFile || json.Unmarshal(s.Value, &f) != nil:
	case len(l.Files) < filesShown:
		l.Files = append(l.Files, f)
	default:
		l.MoreFiles++
	}
}

// completeSteps loads the states of the rows' unfinished children, the times of their undos, and the text of streamed
// steps. A row keeps its plain description if that fails.
func (v *visit) completeSteps(t *api.Task, l *stepList, streamed []*api.Step) {
	var all contain.Group
	read := 0
	for i := range l.Rows {
		r := &l.Rows[i]
		if r.Untimed && r.step.TaskID != "" {
			all.Go(func() { v.timeUndo(r) })
			continue
		}
		if r.step == nil || !r.open || r.step.TaskID == "" || read == childrenRead {
			continue
		}
		read++
		all.Go(func() {
			if child, e := load(v, tasks.GetOp, ops.Wait{ID: r.step.TaskID}); e == nil {
				c := courseOf(child)
				r.Word, r.Stroke, r.Says = c.Word, c.Stroke, "child "+cut(child.Action+":"+child.Target, 120)
			}
		})
	}
	l.Outputs = make([]output, len(streamed))
	for i, s := range streamed {
		all.Go(func() {
			whole, e := v.stepAt(t.TaskID, s.Seq)
			if l.Outputs[i] = (output{s.Name, cut(textOf(whole.Value), maxShown)}); e != nil {
				l.Outputs[i].Text = "The text could not be loaded: " + cut(e.Detail, 200)
			}
		})
	}
	all.Wait()
}

// numbered matches the end of a name that the SDKs number: an item of a map, a repeated name or a signal.
var numbered = regexp.MustCompile(`[/~#]\d+$`)

// rowsOf returns the rows of some steps, in the order in which they began. If fold is true, each long series of
// numbered steps becomes one row, which links to those of its steps that are in the state show.
func rowsOf(t *api.Task, list []*api.Step, callbacks steps.CallbackNames, fold bool, show string, now time.Time) (rows []stepRow) {
	slices.SortStableFunc(list, func(a, b *api.Step) int { // the numbers of a map's items are in order if shorter ones come first
		return cmp.Or(a.OpenedAt.Compare(b.OpenedAt), len(a.Name)-len(b.Name), strings.Compare(a.Name, b.Name))
	})
	if t.CompletedAt != nil {
		now = *t.CompletedAt
	}
	series, prefixes := map[string][]*api.Step{}, make([]string, len(list))
	for i := 0; fold && i < len(list); i++ {
		if at := numbered.FindStringIndex(list[i].Name); at != nil {
			prefixes[i] = list[i].Name[:at[0]+1]
			series[prefixes[i]] = append(series[prefixes[i]], list[i])
		}
	}
	for i, s := range list {
		switch members := series[prefixes[i]]; {
		case len(members) < seriesFrom:
			rows = append(rows, rowOf(t, s, callbacks, now))
		case members[0] == s:
			r := seriesRow(members, now)
			r.Name, r.Link = prefixes[i]+"…", link("tasks/"+t.TaskID, "find", prefixes[i], "show", show)
			rows = append(rows, r)
		}
	}
	return rows
}

// waits maps the kind of an open step to its label and stroke.
var waits = map[string][2]string{api.StepChild: {"open", "held"}, api.StepSleep: {"sleeping", "back"}, api.StepSignal: {"waiting", "back"},
	api.StepQuestion: {"to answer", "ask"}, api.StepFile: {"uploading", "run"}}

func rowOf(t *api.Task, s *api.Step, callbacks steps.CallbackNames, now time.Time) stepRow {
	r := stepRow{Name: s.Name, Link: link("tasks/" + t.TaskID + "/steps/" + strconv.FormatUint(s.Seq, 10)), Word: "done", Stroke: "run",
		Awaited: s.Awaited, Tries: s.Tries, from: s.OpenedAt, to: s.At, open: s.State == api.StepOpen, step: s}
	if s.Undone && s.Kind != api.StepUndo {
		r.Mark = "undone"
	} else if s.Mismatched {
		r.Mark = "mismatched"
	} else if s.Unreached {
		r.Mark = "unreached"
	}
	if s.TaskID != "" {
		r.Link = link("tasks/" + s.TaskID)
	}
	var f api.File
	switch {
	case s.State == api.StepFailed:
		r.Word, r.Stroke, r.Says = "failed", "bad", cmp.Or(api.ErrorCause(s.Error), strings.ReplaceAll(s.ErrorCode, "_", " "))
	case r.open:
		r.Word, r.Stroke, r.to, r.Says = waits[s.Kind][0], waits[s.Kind][1], now, s.Kind
		if name := callbacks.Of(s); name != "" {
			r.Says = "callback " + name
		}
		if s.Question != nil {
			r.Says = s.Question.Text
		} else if s.DueAt != nil {
			r.Says += " until " + s.DueAt.UTC().Format("2 Jan 15:04:05")
		}
		if t.CompletedAt != nil {
			r.Word, r.Stroke = "abandoned", "off"
		}
	case s.Kind == api.StepFile && json.Unmarshal(s.Value, &f) == nil:
		r.Says = "file of " + size(f.Size)
	case s.SharedWith != "":
		r.Word, r.Stroke, r.Says = "undo", "off", "skipped: shared with task "+s.SharedWith
	case s.UndoBlocked:
		r.Word, r.Stroke, r.Says = "undo", "bad", "could not run"
	case s.Kind == api.StepUndo && s.TaskID != "":
		r.Word, r.Stroke, r.Says = "undo", "undo", "started by a rollback"
	case s.Kind == api.StepUndo && s.Undone:
		r.Word, r.Stroke, r.Says = "undo", "off", "skipped: nothing to undo"
	case s.Kind == api.StepUndo:
		r.Word, r.Stroke, r.Says = "undo", "off", "not started"
	case s.Kind == api.StepSleep:
		r.Says = "slept"
	case s.Kind == api.StepQuestion || s.Kind == api.StepSignal:
		r.Says = cmp.Or(s.By, s.Kind) + ": " + textOf(s.Value)
		if s.Unread {
			r.Word, r.Stroke = "unread", "wait"
		}
	case strings.HasSuffix(s.Name, api.CallbackStepSuffix):
		r.Says = "the secret URL of a callback"
	case len(s.Value) == 0:
		r.Says = "a large or erased value"
	default:
		r.Says = textOf(s.Value)
	}
	if s.Kind == api.StepSleep && s.Error != "" {
		r.Says += " after a failed try: " + s.Error
	}
	r.Took = max(r.to.Sub(r.from), 0)
	r.Untimed = s.Kind == api.StepUndo // the step has only the time of its declaration
	return r
}

// timeUndo gives the row of an undo the times of its task.
func (v *visit) timeUndo(r *stepRow) {
	undo, e := load(v, tasks.GetOp, ops.Wait{ID: r.step.TaskID})
	if e != nil {
		return
	}
	r.from = undo.CreatedAt
	r.to = *cmp.Or(undo.CompletedAt, &v.now)
	r.Took = max(r.to.Sub(r.from), 0)
	r.Untimed = false
}

func seriesRow(members []*api.Step, now time.Time) stepRow {
	r := stepRow{Word: "done", Stroke: "run", from: members[0].OpenedAt}
	n, noun := map[string]int{}, "steps"
	for _, s := range members {
		if n[s.State]++; s.At.After(r.to) {
			r.to = s.At
		}
		r.Awaited = r.Awaited || s.Awaited
	}
	if members[0].Kind == api.StepChild {
		noun = "children"
	}
	var parts []string
	for _, state := range []string{api.StepDone, api.StepFailed, api.StepOpen} {
		if n[state] > 0 {
			parts = append(parts, grouped(n[state])+" "+state)
		}
	}
	if n[api.StepOpen] > 0 {
		r.Word, r.Stroke, r.to, r.open = "open", "held", now, true
	} else if n[api.StepFailed] > 0 {
		r.Word, r.Stroke = "some failed", "bad"
	}
	r.Says, r.Took = grouped(len(members))+" "+noun+": "+strings.Join(parts, ", "), max(r.to.Sub(r.from), 0)
	return r
}

// textOf returns a JSON string's text, or any other value as it is.
func textOf(value json.RawMessage) string {
	var s string
	if len(value) == 0 || value[0] != '"' || json.Unmarshal(value, &s) != nil {
		return string(value)
	}
	return s
}

// failures returns the failed steps. The list may be nil.
func (l *stepList) failures() []api.Step {
	if l == nil {
		return nil
	}
	return l.failed
}

// times returns the moments that the rows need on the task's timeline.
func (l *stepList) times() (list []time.Time) {
	for i := 0; l != nil && i < len(l.Rows); i++ {
		list = append(list, l.Rows[i].from, l.Rows[i].to)
	}
	return list
}

// withStarts returns a copy of the records in which each computed step has the time at which its work began. Nothing
// else tells when an attempt began that ended in a suspension.
func (l *stepList) withStarts(records []api.Record) []api.Record {
	if l == nil {
		return records
	}
	began := map[int64]time.Time{} // by the time of the save
	for _, s := range l.values {
		if at, ok := began[s.At.UnixMilli()]; !ok || s.OpenedAt.Before(at) {
			began[s.At.UnixMilli()] = s.OpenedAt
		}
	}
	records = slices.Clone(records)
	for i := range records {
		if r := &records[i]; isStepRecord(*r) {
			r.StartedAt = began[r.Time.UnixMilli()]
		}
	}
	return records
}

// draw places the rows on the task's timeline.
func (l *stepList) draw(position func(time.Time) float64) {
	for i := 0; l != nil && i < len(l.Rows); i++ {
		r := &l.Rows[i]
		if r.Untimed {
			continue
		}
		b := bar{Kind: "run", X: min(position(r.from), 99.6)}
		b.W = max(position(r.to)-b.X, .4)
		if s := r.step; s != nil && s.Kind == api.StepUndo {
			b.Kind = "undo"
		} else if s != nil && (r.open || s.Kind != api.StepChild && s.Kind != api.StepValue) {
			b.Kind = cmp.Or(waits[s.Kind][1], b.Kind)
		} else if r.open {
			b.Kind = "held"
		}
		if r.Life.Bars = []bar{b}; r.Stroke == "bad" {
			r.Life.Bars = append(r.Life.Bars, bar{"bad", b.End(), 0})
		}
	}
}

// stepAt returns the step with the given number, with its whole value.
func (v *visit) stepAt(id string, seq uint64) (api.Step, *api.Error) {
	p, e := load(v, steps.ListOp, steps.ListInput{ID: id, After: new(seq - 1)})
	if e != nil {
		return api.Step{}, e
	}
	if len(p.Steps) == 0 || p.Steps[0].Seq != seq {
		return api.Step{}, problem.NoSuchResource("step " + strconv.FormatUint(seq, 10)).WithHint("a step gets a new number when it finishes; find it on the task's page")
	}
	return p.Steps[0], nil
}

type stepPage struct {
	api.Step
	Task      string
	Text      string // the value, for display
	Truncated bool
}

// step shows one step with its value.
func (v *visit) step() (*page, error) {
	id := v.r.PathValue("id")
	seq, _ := strconv.ParseUint(v.r.PathValue("seq"), 10, 32)
	s, e := v.stepAt(id, max(seq, 1))
	if e != nil {
		return nil, e
	}
	x := stepPage{Step: s, Task: id, Text: pretty(s.Value), Truncated: len(s.Value) > maxShown}
	if len(s.Value) > 0 && s.Value[0] == '"' {
		x.Text = cut(textOf(s.Value), maxShown)
	}
	return &page{Name: "step", View: "tasks", Title: "Step " + cut(s.Name, 80), Body: x}, nil
}

// fileLink returns the URL that downloads a task's file.
func fileLink(task, name string) string {
	return link("tasks/" + task + "/files/" + url.PathEscape(name))
}

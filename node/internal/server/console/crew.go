package console

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/steps"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

const (
	maxCrewTasks = 5000 // tasks that the crew page reads
	crewShown    = 200  // rows of each of its sections
	crewRecent   = 200  // newest tasks in which a crew makes the navigation link to the page
)

// crewPage shows one backlog, and links to the others. Its sections are separate live regions, so that
// progress keeps updating while a person types a reply.
type crewPage struct {
	Backlogs []*crewBacklog
	Shown    *crewBacklog // nil if there is none
	Partial  bool         // maxCrewTasks was reached
	Err      *api.Error
}

// crewBacklog is the tasks of one fleet and target, by section.
type crewBacklog struct {
	Fleet, Name                                               string
	Active, Needs, Merged, Failed, Pending, Closed, Cancelled crewSection
	Cost                                                      backlog.Cost
	Tasks                                                     int
}

// crewSection lists the oldest crewShown of its N tasks.
type crewSection struct {
	Rows []crewRow
	N    int
}

type crewRow struct {
	backlog.Item
	Question *api.OpenQuestion // set if the task can be answered now
	Round    int               // binds an acceptance to the displayed state
	V        *visit
}

// crewStrokes maps an item's status to its CSS class.
var crewStrokes = map[string]string{backlog.Working: "run", backlog.Reviewing: "run", backlog.Merging: "run", backlog.Merged: "run",
	backlog.NeedsYou: "ask", backlog.Queued: "wait", backlog.Waiting: "back", backlog.Failed: "bad", backlog.Cancelled: "off", backlog.Closed: "off"}

// Stroke returns the CSS class of the row's status.
func (r crewRow) Stroke() string { return crewStrokes[r.Status] }

// Link returns the URL of the backlog's page.
func (b *crewBacklog) Link() string { return link("crew", "backlog", b.Name, "fleet", b.Fleet) }

func (b *crewBacklog) add(v *visit, t *api.Task, it backlog.Item) {
	r := crewRow{Item: it, Round: backlog.StateOf(t).Round, V: v}
	b.Tasks, b.Cost = b.Tasks+1, b.Cost.Plus(r.Cost)
	section := &b.Active
	switch r.Status {
	case backlog.NeedsYou:
		section = &b.Needs
	case backlog.Merged:
		section = &b.Merged
	case backlog.Closed:
		section = &b.Closed
	case backlog.Failed:
		section = &b.Failed
	case backlog.Cancelled:
		section = &b.Cancelled
	case backlog.Queued, backlog.Waiting:
		section = &b.Pending
	}
	// Before the task is suspended, its step may not be open, and an answer would be queued as a signal.
	if r.TakesReply() && t.Suspended {
		r.Question = &api.OpenQuestion{TaskID: t.TaskID, Name: backlog.StateOf(t).QuestionStep}
	}
	if section.N++; section.N <= crewShown {
		section.Rows = append(section.Rows, r)
	}
}

// crew shows the backlog that the URL names, or else the one with the newest task.
func (v *visit) crew() (*page, error) {
	var p crewPage
	name, fleet := v.r.URL.Query().Get("backlog"), v.r.URL.Query().Get("fleet")
	var list []api.Task
	list, p.Err = part(v, &tasks.ListOp.Operation, func(ctx context.Context) (list []api.Task, err error) {
		if list, p.Partial, err = v.crewTasks(ctx, v.who.Fleet, ""); p.Partial && name != "" {
			list, p.Partial, err = v.crewTasks(ctx, cmp.Or(v.who.Fleet, fleet), name)
		}
		return backlog.Recent(list), err
	})
	slices.SortFunc(list, func(a, b api.Task) int {
		return cmp.Or(a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.TaskID, b.TaskID))
	})
	byName := map[[2]string]*crewBacklog{}
	for i, it := range backlog.Items(list) {
		t := &list[i]
		b := byName[[2]string{t.FleetID, t.Target}]
		if b == nil {
			b = &crewBacklog{Fleet: t.FleetID, Name: t.Target}
			byName[[2]string{t.FleetID, t.Target}], p.Backlogs = b, append(p.Backlogs, b)
		}
		b.add(v, t, it)
		if cmp.Or(name, b.Name) == b.Name && cmp.Or(fleet, b.Fleet) == b.Fleet {
			p.Shown = b
		}
	}
	return &page{Name: "crew", View: "crew", Title: "Crew", Body: p}, nil
}

// crewTasks returns the tasks of a backlog, or of all if name is empty, and whether there are more than
// maxCrewTasks.
func (v *visit) crewTasks(ctx context.Context, fleet, name string) (list []api.Task, more bool, err error) {
	f := api.TaskFilter{FleetID: fleet, Action: backlog.Action, Target: name, Limit: api.MaxPage}
	for len(list) < maxCrewTasks {
		page, err := tasks.ListOp.Call(ctx, v.table, f)
		if err != nil {
			return nil, false, err
		}
		for _, t := range page.Tasks {
			t.Input = nil // the prompt is large, and is not shown
			if err := v.loadDecision(ctx, &t); err != nil {
				return nil, false, err
			}
			list = append(list, t)
		}
		if f.Cursor = page.NextCursor; f.Cursor == "" {
			return list, false, nil
		}
	}
	return list, true, nil
}

func (v *visit) loadDecision(ctx context.Context, t *api.Task) error {
	return backlog.LoadDecision(t, func(id string) ([]api.Step, error) { return steps.OutlineOp.Call(ctx, v.table, id) })
}

// MayDecide reports whether the caller may accept and close a crew's tasks.
func (v *visit) MayDecide() bool { return steps.MayAnswer(v.ctx, "", "", v.who.Name) == nil }

// decide accepts or closes a crew's task.
func (v *visit) decide() (*page, error) {
	form := v.r.PostForm
	round, err := strconv.Atoi(form.Get("round"))
	d := backlog.Decision{Verb: form.Get("verb"), Task: v.r.PathValue("id"), Round: round, Commit: form.Get("commit")}
	if err != nil || d.Verb != backlog.Close && (d.Verb != backlog.Accept || d.Commit == "") {
		return nil, problem.UnreadableBody.Errorf("the form needs a round, and the verb close, or accept with a commit")
	}
	t, err := tasks.GetOp.Call(v.ctx, v.table, ops.Wait{ID: d.Task})
	if err != nil {
		return nil, err
	}
	queues, err := directory.ListOp.Call(v.ctx, v.table, backlog.Queues(&t))
	if err = cmp.Or(err, v.loadDecision(v.ctx, &t)); err != nil {
		return nil, err
	}
	if repeated, err := d.Check(&t, queues.Agents); err != nil {
		return nil, problem.InvalidStep.Errorf("%v", err).WithHint("reload the crew page")
	} else if !repeated {
		return v.send(d.Signal(), nil)
	}
	v.redirectBack(link("crew"))
	return nil, nil
}

// recentCrew reports whether a crew is among the newest tasks. A search of all tasks would cost too much for a link.
func recentCrew(v *visit) bool {
	p, _ := v.loadTasks(api.TaskFilter{Last: crewRecent, Brief: true}) // on error, omit the link
	return slices.ContainsFunc(p.Tasks, func(t api.Task) bool {
		return t.Action == backlog.Action || t.Action == backlog.MergeAction || t.Action == backlog.CheckAction
	})
}

// HasCrew reports whether to link to the crew page.
func (f *frame) HasCrew() bool {
	return f.recentCrew || slices.ContainsFunc(f.Cluster.Queue, func(q api.QueueStatus) bool { return strings.HasPrefix(q.Capability, backlog.Action+":") })
}

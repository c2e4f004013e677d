package console

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

func (v *visit) home() (*page, error) {
	title := "Nothing needs attention"
	if n := v.frame.Needs.Count; n > 0 {
		title = "Needs attention"
	}
	busy, e := load(v, directory.ListOp, api.AgentFilter{FleetID: v.who.Fleet, Limit: fleetShown})
	var held []api.Task
	for _, list := range v.frame.Work {
		held = append(held, list...)
	}
	h := home{Needs: v.frame.Needs, AgentsErr: e, Axis: axisFor(v.now, held)}
	for i := range busy.Agents {
		a := &busy.Agents[i]
		x := member{AgentID: a.AgentID, State: a.State, Completed: a.Completed}
		for j := range v.frame.Work[a.AgentID] {
			x.Bars = append(x.Bars, lifeOf(&v.frame.Work[a.AgentID][j], h.Axis).holding()...)
		}
		if v.frame.Holds(a.AgentID) > 0 {
			h.AtWork++
		}
		h.Agents = append(h.Agents, x)
	}
	return &page{Name: "home", View: "home", Title: title, Body: h}, nil
}

// fleetShown limits the agents on a page.
const fleetShown = 200

type home struct {
	Needs     needs
	Agents    []member
	AgentsErr *api.Error
	AtWork    int
	Axis      axis
}

// member is an agent with the timeline of its leased tasks.
type member struct {
	AgentID, State string
	Completed      uint64
	life
}

// filter is an active filter, with the URL that removes it.
type filter struct{ Name, Value, Without string }

type taskList struct {
	Filters    []filter
	Kept       [][2]string // hidden fields of the form that adds a filter
	Groups     []choice
	Tasks      []api.Task
	Lives      []life
	Axis       axis
	Next       string // URL of the next page
	Err        *api.Error
	Unknown    string // an invalid filter
	Unfinished bool
	Bulk       [][2]string // label and URL of each available bulk action
	Session    string      // value of the session filter; the Fleet field then holds that session's fleet
	Fleet      string
	Matches    taskCount
	Progress   *api.ScanProgress // set if the search is unfinished
	AllStates  string            // URL of the same filters without a state; empty if it is this page
}

// choice is the tab that selects one group of task states.
type choice struct {
	Name, Link string
	Count      int
	Here       bool
	AtLeast    bool // Count is a lower bound
}

// group is a named set of task states.
type group struct {
	name, key string
	states    []string
}

// These keys select tasks in place of a state.
const (
	deadLettersKey = "dead_letters"
	retryingKey    = "retrying"
)

var deadLetterStates = []string{"failed", "timed_out", "rolled_back"}

// groups lists the state tabs of the task list.
var groups = []group{
	{"in flight", "", openStates},
	{"running", "running", []string{"running", "assigned"}},
	{"waiting", "ready", []string{"ready", "submitted"}},
	{"retrying", retryingKey, nil},
	{"to approve", "awaiting_approval", []string{"awaiting_approval"}},
	{"in doubt", "unknown", []string{"unknown"}},
	{"dead letters", deadLettersKey, deadLetterStates},
	{"failed without rollback", "failed", []string{"failed", "timed_out"}},
	{"done", "completed", []string{"completed"}},
	{"all", "all", nil},
}

func (v *visit) tasks() (*page, error) {
	q := v.r.URL.Query()
	if q.Has("q") {
		v.redirect(v.destination(strings.TrimSpace(q.Get("q"))))
		return nil, nil
	}
	l := taskList{Unknown: unknownParam(q, "cursor"), Kept: hidden(q), Unfinished: q.Get("state") == ""}
	if q.Has("add") {
		l.Unknown = v.add(strings.TrimSpace(q.Get("add")))
		if l.Unknown == "" {
			return nil, nil // visit.add has redirected the browser
		}
	}
	conditions, err := taskFilter(q)
	if err != nil {
		return nil, err
	}
	v.lead(&l, q)
	f := conditions
	f.Cursor = q.Get("cursor")
	f.Newest = !l.Unfinished
	p, scanned, e := v.scanTasks(f)
	if e != nil && e.Status < http.StatusInternalServerError {
		return nil, e // the URL is invalid, so show an error page
	}
	l.Tasks, l.Err = p.Tasks, e
	l.Progress = p.Progress
	isWhole := f.Cursor == "" && p.NextCursor == "" && len(p.Tasks) < api.DefaultPage
	l.Matches = taskCount{Count: len(p.Tasks), Exact: isWhole && len(p.MissingShards) == 0}
	if !isWhole && l.IsSelection() {
		l.Matches, _ = v.countTasks(conditions, "") // on error, it is a lower bound
		l.Matches.Count = max(l.Matches.Count, len(p.Tasks))
	}
	if l.Unfinished && f.Cursor == "" {
		slices.SortStableFunc(l.Tasks, func(a, b api.Task) int { return slices.Index(openStates, a.State) - slices.Index(openStates, b.State) })
	}
	l.Axis = axisFor(v.now, l.Tasks)
	for i := range l.Tasks {
		l.Lives = append(l.Lives, lifeOf(&l.Tasks[i], l.Axis))
	}
	if l.Session = f.SessionID; len(l.Tasks) > 0 {
		l.Fleet = l.Tasks[0].FleetID
	}
	isEverything := q.Get("state") == "all" && len(l.Filters) == 0
	if l.Unknown == "" && !isEverything {
		l.Bulk = v.bulkLinks(q, possibleStates(&f, l.Tasks, isWhole))
	}
	if p.NextCursor != "" {
		l.Next = link("tasks", append(kept(q, "", q.Get("state")), "cursor", p.NextCursor)...)
	}
	countsText := !isWhole && f.Search+f.Text+f.Error+f.Cause != ""
	return &page{Name: "tasks", View: "tasks", Title: "Tasks", Body: l, Still: scanned || countsText}, nil
}

// loadTasks lists the tasks of the shards that have a leader. Every page has a notice about the other shards.
func (v *visit) loadTasks(f api.TaskFilter) (api.TaskPage, *api.Error) {
	f.Partial = true
	return load(v, tasks.ListOp, f)
}

// lead fills in the links for the state tabs and the active filters.
func (v *visit) lead(l *taskList, q url.Values) {
	state := q.Get("state")
	for _, g := range groups {
		x := choice{Name: g.name, Link: link("tasks", kept(q, "", g.key)...), Here: g.key == state, Count: v.frame.In(g.states)}
		if g.key == deadLettersKey {
			x.Count = v.frame.deadLetters()
		}
		if g.key == retryingKey {
			x.Count = v.frame.Needs.Retrying.Count
			x.AtLeast = !v.frame.Needs.Retrying.Exact
		}
		if g.key == "all" {
			if !x.Here {
				l.AllStates = x.Link
			}
			for _, n := range v.frame.Cluster.Tasks {
				x.Count += n
			}
		}
		l.Groups = append(l.Groups, x)
	}
	for _, name := range filters {
		if q.Get(name) != "" {
			l.Filters = append(l.Filters, filter{name, q.Get(name), link("tasks", kept(q, name, state)...)})
		}
	}
}

// add redirects to the current URL with text added as a filter. A word without a filter's name is a search. If text is not
// a valid filter, add returns it.
func (v *visit) add(text string) (unknown string) {
	q := v.r.URL.Query()
	q.Del("add")
	switch {
	case setTypedFilters(q, text, v.now):
	case strings.Contains(text, ":") && unquote(text) == text:
		return text
	case text != "":
		q.Set("search", unquote(text))
	}
	v.redirect(Prefix + "tasks?" + q.Encode())
	return ""
}

// IsSelection reports whether the list is another than that of all tasks in flight.
func (l taskList) IsSelection() bool { return len(l.Filters) > 0 || !l.Unfinished }

// FilterNames returns the filters that a user can type.
func (taskList) FilterNames() []string { return append([]string{"state"}, filters...) }

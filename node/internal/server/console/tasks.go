package console

import (
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

var taskID = regexp.MustCompile(`^t[0-9a-v]{26}$`)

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
	Bulk       [][2]string // name and URL of each available bulk action
	Session    string      // value of the session filter; the Fleet field then holds that session's fleet
	Fleet      string
}

// choice is the tab that selects one group of task states.
type choice struct {
	Name, Link string
	Count      int
	Here       bool
}

// group is a named set of task states.
type group struct {
	name, key string
	states    []string
}

// deadLettersKey selects the dead letters in place of a state.
const deadLettersKey = "dead_letters"

var deadLetterStates = []string{"failed", "timed_out", "rolled_back"}

// groups lists the state tabs of the task list.
var groups = []group{
	{"in flight", "", openStates},
	{"running", "running", []string{"running", "assigned"}},
	{"waiting", "ready", []string{"ready", "submitted"}},
	{"to approve", "awaiting_approval", []string{"awaiting_approval"}},
	{"in doubt", "unknown", []string{"unknown"}},
	{"dead letters", deadLettersKey, deadLetterStates},
	{"failed", "failed", []string{"failed", "timed_out"}},
	{"done", "completed", []string{"completed"}},
	{"all", "all", nil},
}

// filters lists the query parameters that select tasks. Users type them as name:value.
var filters = []string{"can", "agent", "session", "fleet", "parent"}

func (v *visit) tasks() (*page, error) {
	q := v.r.URL.Query()
	if q.Has("q") {
		return nil, v.jump(strings.TrimSpace(q.Get("q")))
	}
	l := taskList{Unknown: v.add(strings.TrimSpace(q.Get("add")))}
	if q.Has("add") && l.Unknown == "" {
		return nil, nil // visit.add has redirected the browser
	}
	if l.Unknown == "" {
		l.Unknown = unknownParam(q, "cursor")
	}
	f := taskFilter(q)
	v.lead(&l, q)
	l.Kept, l.Unfinished = hidden(q), q.Get("state") == ""
	p, e := v.loadTasks(f)
	if e != nil && e.Status < http.StatusInternalServerError {
		return nil, e // the URL is invalid, so show an error page
	}
	l.Tasks, l.Err = p.Tasks, e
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
	for _, do := range []string{"retry", "dismiss", "cancel"} {
		if f.States != nil && len(l.Tasks) > 0 && l.Unknown == "" && v.may(actions[do].uses) == nil && slices.ContainsFunc(f.States, func(x string) bool { return slices.Contains(bulks[do], x) }) {
			l.Bulk = append(l.Bulk, [2]string{do, link("bulk", append(kept(q, "", q.Get("state")), "do", do)...)})
		}
	}
	if p.NextCursor != "" {
		l.Next = link("tasks", append(kept(q, "", q.Get("state")), "cursor", p.NextCursor)...)
	}
	return &page{Name: "tasks", View: "tasks", Title: "Tasks", Body: l}, nil
}

// loadTasks lists the tasks of the shards that have a leader. Every page has a notice about the other shards.
func (v *visit) loadTasks(f api.TaskFilter) (api.TaskPage, *api.Error) {
	f.Partial = true
	return load(v, tasks.ListOp, f)
}

// unknownParam returns the first unknown query parameter as name:value, or "".
func unknownParam(q url.Values, also ...string) string {
	for _, name := range slices.Sorted(maps.Keys(q)) {
		if name != "state" && name != "add" && !slices.Contains(filters, name) && !slices.Contains(also, name) {
			return name + ":" + q.Get(name)
		}
	}
	return ""
}

// kept returns q's filters as name-value pairs. It sets the given state and omits the filter whose name is in
// the argument without.
func kept(q url.Values, without, state string) []string {
	out := []string{"state", state}
	for _, name := range filters {
		if name != without {
			out = append(out, name, q.Get(name))
		}
	}
	return out
}

// taskFilter converts query parameters into a task filter.
func taskFilter(q url.Values) api.TaskFilter {
	f := api.TaskFilter{AgentID: q.Get("agent"), SessionID: q.Get("session"), FleetID: q.Get("fleet"), ParentTaskID: q.Get("parent"), Cursor: q.Get("cursor")}
	if can := q.Get("can"); can != "" {
		f.Action, f.Target, _ = strings.Cut(can, ":")
		if f.Target == "*" {
			f.Target = ""
		}
	}
	state := q.Get("state")
	i := slices.IndexFunc(groups, func(g group) bool { return g.key == state })
	if i < 0 {
		f.States = strings.Split(state, ",")
		return f
	}
	f.States = groups[i].states
	f.DeadLetters = state == deadLettersKey
	if state != "" && f.Cursor == "" {
		f.Last = api.DefaultPage
	}
	return f
}

// lead fills in the links for the state tabs and the active filters.
func (v *visit) lead(l *taskList, q url.Values) {
	state := q.Get("state")
	for _, g := range groups {
		x := choice{Name: g.name, Link: link("tasks", kept(q, "", g.key)...), Here: g.key == state, Count: v.frame.In(g.states)}
		if g.key == deadLettersKey {
			x.Count = v.frame.deadLetters()
		}
		if g.states == nil {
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

// hidden returns q's filters as hidden form fields.
func hidden(q url.Values) (list [][2]string) {
	for _, name := range append([]string{"state"}, filters...) {
		if q.Get(name) != "" {
			list = append(list, [2]string{name, q.Get(name)})
		}
	}
	return list
}

// add redirects to the current URL with text added as a filter. If text is not a valid filter, add returns it.
func (v *visit) add(text string) (unknown string) {
	if text == "" {
		return ""
	}
	q := v.r.URL.Query()
	q.Del("add")
	name, value, ok := strings.Cut(text, ":")
	if name == "state" && ok {
		q.Set("state", value)
	} else if slices.Contains(filters, name) && value != "" {
		q.Set(name, value)
	} else {
		return text
	}
	v.redirect(Prefix + "tasks?" + q.Encode())
	return ""
}

// jump redirects to the page for a search term: a task ID, capability, path or agent ID.
func (v *visit) jump(text string) error {
	switch {
	case taskID.MatchString(text):
		v.redirect(link("tasks/" + text))
	case strings.Contains(text, "/"):
		v.redirect(link("reservations", "path", text))
	case strings.Contains(text, ":"):
		v.redirect(link("tasks", "can", text, "state", "all"))
	case text == "":
		v.redirect(link("tasks"))
	default:
		if _, e := load(v, directory.GetOp, text); e != nil {
			return problem.NoSuchResource(cut(text, 80))
		}
		v.redirect(link("agents/" + url.PathEscape(text)))
	}
	return nil
}

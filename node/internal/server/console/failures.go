package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// causesShown limits the groups in a section of the overview.
const causesShown = 20

// taskCount is the sum of a count's requests.
type taskCount struct {
	Count       int
	Exact       bool // otherwise Count is a lower bound
	ExactGroups bool
	groups      []api.TaskGroup
}

func (c *taskCount) add(g api.TaskGroup) {
	for i := range c.groups {
		if known := &c.groups[i]; known.Action == g.Action && known.Target == g.Target && known.Cause == g.Cause {
			known.Count += g.Count
			return
		}
	}
	c.groups = append(c.groups, g)
}

// countTasks follows a count's cursor for at most scanTime.
func (v *visit) countTasks(f api.TaskFilter, groupBy string) (c taskCount, _ *api.Error) {
	f.Partial = true
	omitted := false // a response may have left out its share of a group
	for began := time.Now(); ; {
		p, e := load(v, tasks.CountOp, api.TaskCountRequest{TaskFilter: f, GroupBy: groupBy})
		if e != nil {
			return c, e
		}
		for _, g := range p.Groups {
			c.add(g)
		}
		omitted = omitted || len(p.Groups) == api.MaxTaskGroups
		c.Count = p.Count
		c.Exact = p.Exact
		c.ExactGroups = p.Exact && (f.Cursor == "" || !omitted)
		if p.NextCursor == "" || time.Since(began) > scanTime {
			return c, nil
		}
		f.Cursor = p.NextCursor
	}
}

// needsUpgrade reports whether a shard's leader is of a release that cannot search or count.
func needsUpgrade(e *api.Error) bool {
	return e != nil && e.Code == problem.UpgradeNotFinished("").Code
}

// sampleFailures stands in for a grouped count during an upgrade. Its numbers are lower bounds.
func (v *visit) sampleFailures(f api.TaskFilter) (c taskCount, _ *api.Error) {
	sample := api.TaskFilter{DeadLetters: f.DeadLetters, Last: api.DefaultPage, Brief: true}
	if f.Retrying {
		sample.States = openStates
	}
	p, e := v.loadTasks(sample)
	for i := range p.Tasks {
		if t := &p.Tasks[i]; t.Retrying() == f.Retrying {
			c.Count++
			c.add(api.TaskGroup{Action: t.Action, Target: t.Target, Cause: api.ErrorPattern(t.LastError), Count: 1, TaskID: t.TaskID})
		}
	}
	return c, e
}

// failures is a section of the overview: the dead letters or the retrying tasks, by capability and cause.
type failures struct {
	taskCount
	State  string // the section's tab in the task list
	Groups []failure
	Others int // tasks beyond the listed groups
	err    *api.Error
	at     time.Time
}

type failure struct {
	api.TaskGroup
	Example api.Task // zero if it could not be read
	InFleet int      // tasks in the fleet of Example, if that is not all of them; -1 if they could not be counted
	state   string
}

// List returns the URL of the group's tasks.
func (f failure) List() string {
	if f.Count == 1 {
		return link("tasks/" + f.TaskID)
	}
	return link("tasks", f.filter()...)
}

// Bulk returns the URL that confirms an action on the group's tasks.
func (f failure) Bulk(do string) string { return link("bulk", append(f.filter(), "do", do)...) }

func (f failure) filter() []string {
	return []string{"state", f.state, "can", f.Action + ":" + f.Target, "cause", f.Cause}
}

// failuresIn loads the section for deadLettersKey or retryingKey.
func (v *visit) failuresIn(state string, withChildren bool) failures {
	s := failures{State: state, at: time.Now()}
	f := api.TaskFilter{DeadLetters: state == deadLettersKey, Retrying: state == retryingKey}
	s.taskCount, s.err = v.countTasks(f, api.GroupByCause)
	if needsUpgrade(s.err) {
		s.taskCount, s.err = v.sampleFailures(f)
	}
	slices.SortStableFunc(s.groups, func(a, b api.TaskGroup) int { return cmp.Or(b.Count-a.Count, cmp.Compare(a.Cause, b.Cause)) })
	largest := make([]failure, min(len(s.groups), causesShown))
	var reading contain.Group
	for i := range largest {
		g := &largest[i]
		*g = failure{TaskGroup: s.groups[i], state: state}
		reading.Go(func() { g.Example, _ = load(v, tasks.GetOp, ops.Wait{ID: g.TaskID}) })
	}
	reading.Wait()
	v.countByFleet(f, largest, s.ExactGroups)
	s.Others = s.Count
	for _, g := range largest {
		s.Others -= g.Count
		hasOwnSection := g.Example.RollbackFailed && g.Count == 1
		if hasOwnSection || g.Example.CreatedByStep && !withChildren {
			s.Count -= g.Count
		} else {
			s.Groups = append(s.Groups, g)
		}
	}
	return s
}

// countByFleet finds the groups that span several fleets, so that the overview does not attribute them to one.
func (v *visit) countByFleet(f api.TaskFilter, groups []failure, exact bool) {
	counts := map[string]taskCount{}
	for i := range groups {
		g := &groups[i]
		if v.who.Fleet != "" || g.Count == 1 || g.Example.FleetID == "" {
			continue
		}
		f.FleetID = g.Example.FleetID
		count, known := counts[f.FleetID]
		if !known && exact {
			count, _ = v.countTasks(f, api.GroupByCause) // on error, it is not exact
			counts[f.FleetID] = count
		}
		k := slices.IndexFunc(count.groups, func(x api.TaskGroup) bool { return x.Action == g.Action && x.Target == g.Target && x.Cause == g.Cause })
		switch {
		case k < 0 || !count.ExactGroups:
			g.InFleet = -1
		case count.groups[k].Count < g.Count:
			g.InFleet = count.groups[k].Count
		}
	}
}

// regroupedPerSecond limits the tasks that a section reads on average, because grouping reads them again after changes.
const regroupedPerSecond = 5000

// isFresh reports whether a large section is too recent to load again.
func (s *failures) isFresh() bool {
	return s.err == nil && time.Since(s.at) < min(time.Duration(s.Count/regroupedPerSecond)*time.Second, doctorFor)
}

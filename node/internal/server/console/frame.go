package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/health"
	"github.com/quorate/quorate/node/internal/collab/reserve"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/schedule"
	"github.com/quorate/quorate/node/internal/work/steps"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// frame is the data shared by all pages: cluster statistics and the items that need attention.
type frame struct {
	At           time.Time
	Cluster      api.Cluster
	ClusterErr   *api.Error
	Doctor       api.Doctor
	DoctorErr    *api.Error
	Work         map[string][]api.Task // leased tasks by agent
	WorkErr      *api.Error
	Held         int // number of reservations
	HeldMore     bool
	HeldErr      *api.Error
	Schedules    int
	SchedulesErr *api.Error
	Needs        needs
	recentCrew   bool
}

// needs lists the items that need a person's attention.
type needs struct {
	NodesDown            *nodesDown // nil if all nodes are up
	Approve, Doubt, Undo []api.Task
	Verifiers            map[string]*verification // of Doubt, by task ID
	Questions            []api.OpenQuestion
	MoreQuestions        bool
	Stuck                []api.UnservedQueue
	Failed, Retrying     failures
	Silent               []api.Agent
	Checks               []check
	Count                int
	Oldest               time.Time
	Missing              []missing // sections that failed to load

	routineUnknown int // unknown tasks that Doubt omits, because they await a link or their first verification
}

// missing is a section that failed to load.
type missing struct {
	What string
	Why  *api.Error
}

const (
	frameFor   = time.Second      // cache lifetime of a frame
	doctorFor  = 10 * time.Second // cache lifetime of the doctor's report, and of recentCrew
	maxFrames  = 64               // fleets with a cached frame
	needShown  = 50               // items listed per category
	stuckAfter = 10               // seconds that a task may wait without a capable agent
)

// frames caches one frame for each set of fleets that callers may access. The first request that finds a stale frame
// reloads it, and the others wait.
type frames struct {
	mu   sync.Mutex
	each map[string]*slot
}

type slot struct {
	mu       sync.Mutex
	last     *frame
	checked  time.Time
	searched time.Time // when all similar effects were last loaded
	failed   int       // number of dead letters when Needs.Failed was last loaded
}

// forget clears the cache after a change.
func (f *frames) forget() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.each = nil
}

// visibleFleets returns a cache key for the fleets that a caller may access.
func visibleFleets(c api.Caller) string { return fmt.Sprintf("%q %q", c.Fleet, c.Hidden()) }

func (f *frames) of(v *visit) *frame {
	f.mu.Lock()
	if f.each == nil || len(f.each) > maxFrames {
		f.each = map[string]*slot{}
	}
	key := visibleFleets(v.who)
	s := f.each[key]
	if s == nil {
		s = &slot{}
		f.each[key] = s
	}
	f.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil || time.Since(s.last.At) > frameFor {
		s.last = s.load(v)
	}
	return s.last
}

// load loads a frame. Other requests share the result, so loading continues even if v's request is cancelled.
func (s *slot) load(v *visit) *frame {
	of := *v
	of.ctx = context.WithoutCancel(v.ctx)
	v = &of
	f := &frame{At: time.Now()}
	var all contain.Group
	all.Go(func() { f.Cluster, f.ClusterErr = load(v, health.ClusterOp, ops.None{}) })
	old := s.last
	reusesDoctor := old != nil && time.Since(s.checked) < doctorFor
	if reusesDoctor {
		f.Doctor, f.DoctorErr, f.recentCrew = old.Doctor, old.DoctorErr, old.recentCrew
	} else {
		s.checked = time.Now()
		all.Go(func() { f.recentCrew = recentCrew(v) })
		all.Go(func() { f.loadDoctor(v) })
	}
	n := &f.Needs
	var mu sync.Mutex
	miss := func(what string, e *api.Error) {
		mu.Lock()
		defer mu.Unlock()
		if e != nil {
			n.Missing = append(n.Missing, missing{what, e})
		}
	}
	list := func(into *[]api.Task, what string, filter api.TaskFilter) {
		all.Go(func() {
			p, e := v.loadTasks(filter)
			*into = p.Tasks
			miss(what, e)
		})
	}
	list(&n.Approve, "Tasks awaiting approval", api.TaskFilter{States: []string{"awaiting_approval"}, Limit: needShown})
	all.Go(func() { miss("Tasks in doubt", n.loadDoubt(v)) })
	list(&n.Undo, "Failed rollbacks", api.TaskFilter{RollbackFailed: true, Limit: needShown})
	all.Go(func() { miss("Unresponsive agents", n.loadSilent(v)) })
	all.Go(func() { miss("Open questions", n.loadQuestions(v)) })
	all.Go(func() { f.Schedules, f.SchedulesErr = load(v, schedule.CountOp, ops.None{}) })
	all.Go(func() {
		p, e := load(v, reserve.ListOp, api.ReservationFilter{FleetID: v.who.Fleet, State: api.ReservationHeld})
		f.Held, f.HeldMore, f.HeldErr = len(p.Reservations), p.NextCursor != "", e
	})
	all.Go(func() {
		p, e := v.loadTasks(api.TaskFilter{States: []string{"assigned", "running"}, Limit: api.MaxPage})
		f.Work, f.WorkErr = map[string][]api.Task{}, e
		for _, t := range p.Tasks {
			f.Work[t.AgentID] = append(f.Work[t.AgentID], t)
		}
	})
	all.Wait()
	if reusesDoctor && f.NodesUp() != old.NodesUp() { // the cached report would contradict the header
		f.loadDoctor(v)
	}
	s.loadSimilar(v, n.Approve)
	s.loadFailures(v, f)
	miss("Failed tasks", n.Failed.err)
	miss("Retrying tasks", n.Retrying.err)
	f.sum()
	return f
}

func (f *frame) loadDoctor(v *visit) {
	f.Doctor, f.DoctorErr = part(v, &health.DoctorOp.Operation, func(ctx context.Context) (api.Doctor, error) {
		return health.DoctorOp.Call(api.WithStale(ctx), v.table, ops.None{})
	})
}

// loadFailures sets the failed and the retrying tasks. The dead letters expire even if their number is unchanged, because
// one task may have replaced another.
func (s *slot) loadFailures(v *visit, f *frame) {
	n := &f.Needs
	if s.last != nil {
		n.Failed = s.last.Needs.Failed
		n.Retrying = s.last.Needs.Retrying
	}
	var all contain.Group
	if !n.Retrying.isFresh() {
		all.Go(func() { n.Retrying = v.failuresIn(retryingKey, true) })
	}
	count := f.deadLetters()
	unchanged := count == s.failed && n.Failed.err == nil && time.Since(n.Failed.at) < doctorFor
	if count == 0 {
		n.Failed = failures{err: f.ClusterErr}
	} else if !unchanged && !n.Failed.isFresh() {
		n.Failed = v.failuresIn(deadLettersKey, f.retriesWorkflows())
		s.failed = count
	}
	all.Wait()
}

// loadSimilar adds the similar effects and the message, which a listing omits, to the tasks that await approval.
// A search is expensive, so its result lasts as long as the doctor's report.
func (s *slot) loadSimilar(v *visit, list []api.Task) {
	var known []api.Task
	if s.last != nil && time.Since(s.searched) < doctorFor {
		known = s.last.Needs.Approve
	} else {
		s.searched = time.Now()
	}
	var all contain.Group
	for i := range list {
		t := &list[i]
		if k := slices.IndexFunc(known, func(x api.Task) bool { return x.TaskID == t.TaskID }); k >= 0 {
			t.SimilarEffects = known[k].SimilarEffects
			t.Message = known[k].Message
		} else if t.CreatedByStep || t.RunKey != "" {
			all.Go(func() {
				whole, _ := load(v, tasks.GetOp, ops.Wait{ID: t.TaskID}) // on error, omit them
				t.SimilarEffects = whole.SimilarEffects
				t.Message = whole.Message
			})
		}
	}
	all.Wait()
}

func (n *needs) loadQuestions(v *visit) *api.Error {
	p, e := load(v, steps.QuestionsOp, api.QuestionFilter{FleetID: v.who.Fleet, Limit: needShown})
	slices.SortStableFunc(p.Questions, func(a, b api.OpenQuestion) int { return a.AskedAt.Compare(b.AskedAt) })
	n.Questions, n.MoreQuestions = p.Questions, p.NextCursor != ""
	return e
}

// deadLetters returns the number of dead letters, or 0 if the cluster's status is unavailable.
func (f *frame) deadLetters() int { return *cmp.Or(f.Cluster.DeadLetters, new(0)) }

// retriesWorkflows reports whether the cluster refuses to retry a failure that a workflow has handled.
func (f *frame) retriesWorkflows() bool {
	return f.Cluster.Format != nil && f.Cluster.Format.Current >= ledger.Format5
}

// checksWithOwnSection lists the doctor checks that the needs struct already shows in a section of their own.
var checksWithOwnSection = []string{api.CheckDeadLetters, "execution", "agents", "approvals", "rollbacks"}

// sum fills in the rest of f.Needs, including the item count and the oldest item.
func (f *frame) sum() {
	n := &f.Needs
	for _, t := range n.Doubt {
		f.Work[t.AgentID] = append(f.Work[t.AgentID], t)
	}
	for _, q := range f.Cluster.AllUnserved() {
		if q.OldestSeconds > stuckAfter {
			n.Stuck = append(n.Stuck, q)
		}
	}
	showsDoubt := len(n.Doubt) > 0 || n.routineUnknown == 0 // only the doctor knows whether an awaited link still exists
	slices.SortFunc(f.Cluster.Nodes, func(a, b api.NodeStatus) int { return cmp.Compare(a.NodeID, b.NodeID) })
	if lost := f.Lost(); len(lost) > 0 {
		n.NodesDown = &nodesDown{Names: lost}
	}
	for _, c := range f.checksByCause() {
		if n.NodesDown != nil && c.Name == api.CheckPeers && c.Status != "ok" {
			n.NodesDown.Check = c
			continue
		}
		hasSection := slices.Contains(checksWithOwnSection, c.Name) || showsDoubt && strings.HasPrefix(c.Name, "in doubt")
		if (c.Status == "warn" || c.Status == "fail") && !hasSection && !n.listsVerifier(c.Example()) {
			n.Checks = append(n.Checks, c)
		}
	}
	n.omitListedVerifiers()
	approvals := max(len(n.Approve), f.Cluster.Tasks["awaiting_approval"])
	inDoubt := max(len(n.Doubt), f.Cluster.Tasks["unknown"]-n.routineUnknown)
	n.Count = approvals + inDoubt + len(n.Questions) + len(n.Undo) + len(n.Stuck) + len(n.Silent) + len(n.Checks)
	n.Count += len(n.Failed.Groups) + len(n.Retrying.Groups)
	if n.NodesDown != nil {
		n.Count++
	}
	if len(n.Questions) > 0 {
		n.Oldest = n.Questions[0].AskedAt
	}
	for _, list := range [][]api.Task{n.Approve, n.Doubt, n.Undo} {
		slices.SortStableFunc(list, func(a, b api.Task) int { return since(a).Compare(since(b)) })
		if len(list) > 0 && (n.Oldest.IsZero() || since(list[0]).Before(n.Oldest)) {
			n.Oldest = since(list[0])
		}
	}
	for _, q := range n.Stuck {
		queued := f.At.Add(-time.Duration(q.OldestSeconds * float64(time.Second)))
		if n.Oldest.IsZero() || queued.Before(n.Oldest) {
			n.Oldest = queued
		}
	}
	slices.SortFunc(n.Missing, func(a, b missing) int { return cmp.Compare(a.What, b.What) })
}

// openStates lists the states of unfinished tasks.
var openStates = []string{"unknown", "awaiting_approval", "running", "assigned", "ready", "submitted", "rolling_back"}

// Views returns the number of entries in the navigation, given the current one.
func (f *frame) Views(current string) int {
	views := 7 // those that every cluster has
	if f.HasSites() || current == "sites" {
		views++
	}
	if f.HasCrew() || current == "crew" {
		views++
	}
	return views
}

// Unfinished returns the number of unfinished tasks.
func (f *frame) Unfinished() int { return f.In(openStates) }

// Holds returns the number of tasks that an agent is working on.
func (f *frame) Holds(agent string) (n int) {
	for i := range f.Work[agent] {
		if f.Work[agent][i].State != "unknown" {
			n++
		}
	}
	return n
}

// In returns the number of tasks in the given states.
func (f *frame) In(states []string) (n int) {
	for _, s := range states {
		n += f.Cluster.Tasks[s]
	}
	return n
}

// Agents returns the number of agents that are not offline.
func (f *frame) Agents() (n int) {
	for state, k := range f.Cluster.Agents {
		if state != api.AgentOffline {
			n += k
		}
	}
	return n
}

// Lost returns the unreachable nodes.
func (f *frame) Lost() (names []string) {
	for _, n := range f.Cluster.Nodes {
		if n.State == "unreachable" {
			names = append(names, n.NodeID)
		}
	}
	return names
}

// Leaderless returns the shards without a leader.
func (f *frame) Leaderless() (shards []uint32) {
	for _, s := range f.Cluster.Shards {
		if s.Leader == "" {
			shards = append(shards, s.Shard)
		}
	}
	return shards
}

// Waited returns how long the oldest queued task has waited, in seconds.
func (f *frame) Waited() (longest float64) {
	for _, q := range f.Cluster.Queue {
		longest = max(longest, q.OldestSeconds)
	}
	return longest
}

// icon serves the favicon. It shows the number of items that need attention, or the logo if there
// are none.
func icon(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "image/svg+xml")
	w.Header().Set("Cache-Control", "max-age=86400")
	inside := `<g fill="#fff"><circle cx="16" cy="10" r="4"/><circle cx="9" cy="22" r="4"/><circle cx="23" cy="22" r="4"/></g>`
	if n, err := strconv.Atoi(r.URL.RawQuery); err == nil && n > 0 {
		text := strconv.Itoa(n)
		if n > 99 {
			text = "99"
		}
		inside = `<text x="16" y="23" font-family="system-ui" font-size="20" font-weight="700" fill="#fff" text-anchor="middle">` + text + `</text>`
	}
	_, _ = fmt.Fprintf(w, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 32 32"><rect width="32" height="32" rx="7" fill="#14201f"/>%s</svg>`, inside)
}

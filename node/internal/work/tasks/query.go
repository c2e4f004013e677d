package tasks

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// A query lists or counts tasks. The node that receives it validates the filter and asks each shard's leader
// (query_shard.go), which searches its ledger's index.
//
// Invariants:
//
//   - No condition is ignored. A leader confirms that it knows the newer ones, or the query fails.
//   - A page is full or the last one, unless the filter has a text condition. Such a list and every count return a
//     cursor when they have used scanBudget.
//   - A search keeps its meaning, name or text, from the first page to the last.

// scanBudget limits the work of one request that may return early, in rows. It takes about 0.2 s.
const scanBudget = 250_000

// query is one request of a list or count.
type query struct {
	service *Tasks
	filter  api.TaskFilter
	hidden  []string // fleets to omit
	at      position
}

// Tasks returns one page of tasks. Unless the filter asks for the newest, they are ordered by shard and ID.
func (n *Tasks) Tasks(ctx context.Context, f api.TaskFilter) (api.TaskPage, error) {
	return n.list(ctx, f, nil)
}

// visibleTasks is like [Tasks.Tasks], but omits the fleets that the caller may neither access nor serve.
func (n *Tasks) visibleTasks(ctx context.Context, f api.TaskFilter) (api.TaskPage, error) {
	c := api.CallerOf(ctx)
	page, err := n.list(ctx, f, c.Hidden())
	page.Tasks = slices.DeleteFunc(page.Tasks, func(t api.Task) bool { return !n.seesOrServes(&c, t.FleetID) })
	if !isConnectionTest(&f) {
		if err := n.NoteOutcomeRead(ctx, page.Tasks...); err != nil {
			return api.TaskPage{}, err
		}
	}
	return page, offerPartial(&f, err)
}

// isConnectionTest recognises the request with which released clients test their access. They discard its page.
func isConnectionTest(f *api.TaskFilter) bool {
	return f.Limit == 1 && reflect.DeepEqual(*f, api.TaskFilter{FleetID: f.FleetID, SessionID: f.SessionID, Limit: 1})
}

// seesOrServes reports whether a fleet is visible to the caller, or is served by the caller's pool.
func (n *Tasks) seesOrServes(c *api.Caller, fleet string) bool {
	return c.Sees(fleet) || c.Fleet != "" && n.eligibility.Serves(c.Fleet, fleet)
}

func (n *Tasks) list(ctx context.Context, f api.TaskFilter, hidden []string) (api.TaskPage, error) {
	empty := api.TaskPage{Tasks: []api.Task{}}
	limit, err := problem.PageLimit(max(f.Limit, f.Last))
	if err = cmp.Or(err, checkPaging(&f)); err != nil {
		return empty, err
	}
	kind := cursorList
	if f.Newest {
		kind = cursorNewest
	} else if hasNewConditions(&f) {
		kind = cursorQuery
	}
	q, err := n.newQuery(ctx, f, hidden, kind)
	switch {
	case err != nil:
		return empty, err
	case q.filter.IdempotencyKey != "":
		return n.listByKey(ctx, q.filter, hidden)
	case f.Last != 0:
		return q.last(ctx)
	case f.Newest:
		return q.newest(ctx, limit)
	}
	return q.byShard(ctx, limit)
}

func checkPaging(f *api.TaskFilter) error {
	conflicts := f.Cursor != "" || f.RollbackFailed
	if f.IdempotencyKey != "" && (f.Last != 0 || conflicts) {
		return problem.BadParameter.Errorf("idempotency_key cannot be combined with last, cursor or rollback_failed")
	}
	conflicts = conflicts || f.Limit != 0
	if f.Last < 0 || f.Last > 0 && conflicts {
		return problem.BadParameter.Errorf("last=%d must be between 1 and %d and cannot be combined with limit, cursor or rollback_failed", f.Last, api.MaxPage).
			WithHint("to page through the newest tasks, use newest=true with limit and cursor")
	}
	return nil
}

func (n *Tasks) newQuery(ctx context.Context, f api.TaskFilter, hidden []string, kind string) (*query, error) {
	if err := cmp.Or(checkConditions(&f), n.normalize(ctx, &f)); err != nil {
		return nil, err
	}
	if f.IdempotencyKey != "" && kind != cursorList {
		f.FleetID = cmp.Or(f.FleetID, api.DefaultFleet)
		f.Key, f.IdempotencyKey = f.IdempotencyKey, ""
	}
	at, err := openPosition(n.CursorKey, kind, f.Cursor)
	if err != nil {
		return nil, err
	}
	q := &query{service: n, filter: f, hidden: hidden, at: at}
	return q, q.resolveSearch(ctx)
}

func checkConditions(f *api.TaskFilter) error {
	if f.Customer != nil {
		if e := spec.CheckCustomer("customer", *f.Customer); e != nil {
			return problem.BadParameter.Errorf("%s", e.Detail).WithHint("pass one customer's ID, or omit the filter to select the tasks of all customers")
		}
	}
	reversed := func(from, to time.Time) bool { return !to.IsZero() && to.Before(from) }
	switch longest := max(len(f.Key), len(f.Error), len(f.Cause), len(f.Text), len(f.Search), len(f.Name)); {
	case longest > api.MaxFilterTextBytes:
		return problem.BadParameter.Errorf("key, error, cause, text, search or name has %d bytes; the limit is %d", longest, api.MaxFilterTextBytes).WithHint("search for a part of the text")
	case f.ID != "" && !isIDSuffix(f.ID):
		return problem.BadParameter.Errorf("id %.80q is neither a task ID nor its last %d or more characters", f.ID, api.ShortIDLength).WithHint("use search to find a task by any name")
	case reversed(f.Since, f.Until), reversed(f.FinishedSince, f.FinishedUntil):
		return problem.BadParameter.Errorf("the time range ends before it begins").WithHint("swap since and until")
	case f.Search != "" && cmp.Or(f.Text, f.Name) != "":
		return problem.BadParameter.Errorf("search cannot be combined with text or name").WithHint("use one of them, or combine search with error")
	case f.Key != "" && f.IdempotencyKey != "":
		return problem.BadParameter.Errorf("key cannot be combined with idempotency_key").WithHint("use key with fleet_id")
	}
	return nil
}

func isIDSuffix(s string) bool {
	return len(s) >= api.ShortIDLength && len(s) <= len(ledger.TaskID{}.String()) && strings.Trim(s, "0123456789abcdefghijklmnopqrstuv") == ""
}

// normalize validates the states and the parent, and gives them their canonical form.
func (n *Tasks) normalize(ctx context.Context, f *api.TaskFilter) error {
	f.States = slices.Clone(f.States)
	for i, s := range f.States {
		state, err := ledger.ParseState(s)
		if err != nil {
			return problem.UnknownTaskState(s, spec.StateNames())
		}
		f.States[i] = state.String()
	}
	if f.DeadLetters && len(f.States) == 0 {
		f.States = []string{"failed", "timed_out"} // an older leader ignores the filter, and these are its dead letters
		if n.FormatOf(spec.ControlShard) >= ledger.Format5 {
			f.States = append(f.States, "rolled_back")
		}
	}
	if f.Customer != nil || f.NoParent {
		if err := n.RequireFormat(ctx, ledger.Format9, "the filter customer or no_parent"); err != nil { // an older leader would ignore it
			return err
		}
	}
	if f.ParentTaskID == "" {
		return nil
	}
	if _, err := ledger.ParseTaskID(f.ParentTaskID); err != nil {
		return problem.BadParameter.Errorf("parent_task_id %.80q is not a task ID", f.ParentTaskID)
	}
	return n.RequireFormat(ctx, ledger.Format3, "the filter parent_task_id") // an older leader would ignore it
}

func hasText(f *api.TaskFilter) bool { return cmp.Or(f.Error, f.Cause, f.Text) != "" }

// hasNewConditions reports whether f has a condition that releases before ledger format 5 do not know.
func hasNewConditions(f *api.TaskFilter) bool {
	timed := slices.ContainsFunc([]time.Time{f.Since, f.Until, f.FinishedSince, f.FinishedUntil}, func(t time.Time) bool { return !t.IsZero() })
	named := cmp.Or(f.Key, f.ID, f.Search, f.Name) != "" || hasText(f)
	related := f.Customer != nil || f.NoParent
	return timed || named || related || f.Retrying
}

// ResolveSearch replaces a filter's Search by Name or Text. An operation that runs a filter more than once must
// call it first, or the search would turn to text once the tasks with the name are deleted.
func (n *Tasks) ResolveSearch(ctx context.Context, f api.TaskFilter) (api.TaskFilter, error) {
	if err := checkConditions(&f); err != nil {
		return f, err
	}
	q := query{service: n, filter: f, hidden: api.CallerOf(ctx).Hidden()}
	err := q.resolveSearch(ctx)
	return q.filter, err
}

func (q *query) resolveSearch(ctx context.Context) error {
	f := &q.filter
	if f.Search == "" {
		return nil
	}
	if q.at.flags&(searchIsName|searchIsText) == 0 {
		probe := api.TaskFilter{FleetID: f.FleetID, Name: f.Search, Last: 1, Brief: true, Partial: f.Partial}
		page, err := q.service.list(ctx, probe, q.hidden)
		if err != nil {
			return err
		}
		if len(page.Tasks) > 0 {
			q.at.flags |= searchIsName
		} else {
			q.at.flags |= searchIsText
		}
	}
	if q.at.flags&searchIsName != 0 {
		f.Name = f.Search
	} else {
		f.Text = f.Search
	}
	f.Search = ""
	return nil
}

// byShard returns the next page in the order of shards and IDs.
func (q *query) byShard(ctx context.Context, limit int) (api.TaskPage, error) {
	n, page := q.service, api.TaskPage{Tasks: []api.Task{}}
	size, cost := 0, 0
	for q.at.shard < n.Shards() {
		full := len(page.Tasks) >= limit || size >= route.PageBytes
		if full || cost >= scanBudget {
			page.NextCursor = q.at.seal(n.CursorKey)
			if !full {
				page.Progress = q.progress(ctx)
			}
			break
		}
		r := listRequest{Shard: q.at.shard, After: q.at.id, Filter: q.filter, Hidden: q.hidden}
		r.Filter.Limit = limit - len(page.Tasks)
		if hasText(&q.filter) {
			r.Budget = scanBudget - cost
		}
		a, err := n.listShard(ctx, route.MethodTasks, r)
		if err != nil {
			return page, err
		}
		if a.missing {
			page.MissingShards = append(page.MissingShards, r.Shard)
		}
		page.Tasks = append(page.Tasks, a.Tasks...)
		for i := range a.Tasks {
			size += payload(&a.Tasks[i])
		}
		cost += min(a.Cost, r.Budget)
		q.at.advance(&a)
	}
	return page, nil
}

// progress describes an unfinished scan. It omits the total if the indexes cannot give it at once.
func (q *query) progress(ctx context.Context) *api.ScanProgress {
	all := query{service: q.service, filter: api.TaskFilter{FleetID: q.filter.FleetID, Partial: true}, hidden: q.hidden, at: position{kind: cursorCount, shard: 1}}
	total, err := all.count(ctx, false, 1)
	if err != nil || !total.Exact {
		return &api.ScanProgress{Scanned: q.at.scanned}
	}
	return &api.ScanProgress{Scanned: min(q.at.scanned, total.Count), Total: total.Count}
}

// Matches reports whether a rendered task passes the conditions of f that a lease changes or an older leader may skip.
func Matches(f *api.TaskFilter, t *api.Task) bool {
	differs := func(want, have string) bool { return want != "" && want != have }
	switch {
	case f.DeadLetters && !t.DeadLetter, f.Retrying && !t.Retrying():
	case len(f.States) > 0 && !slices.Contains(f.States, t.State):
	case differs(f.AgentID, t.AgentID), differs(f.ParentTaskID, t.ParentTaskID), differs(f.Target, t.Target):
	case f.Action != "" && !task.ActionCovers(f.Action, t.Action):
	default:
		return f.Before.IsZero() || t.CreatedAt.Before(f.Before)
	}
	return false
}

package console

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

const (
	maxBulkTasks    = 10_000 // maximum tasks per bulk action
	bulkConcurrency = 32     // concurrent operations, which the ledger batches
	bulkNamed       = 8      // tasks listed on the confirmation page
)

// bulks maps each bulk action to the task states that it applies to.
var bulks = map[string][]string{
	"cancel": {"awaiting_approval", "running", "assigned", "ready", "submitted"},
	"retry":  {"failed", "timed_out", "cancelled"},
}

// selection is the set of tasks on a bulk action's confirmation page.
type selection struct {
	Do    string
	Kept  [][2]string // the filter, as name-value pairs
	At    time.Time   // tasks created or changed after this time are excluded
	Back  string
	First []api.Task
	IDs   []string
	More  bool // the filter matches more than maxBulkTasks tasks
	Slow  bool // counting timed out
	Err   *api.Error
}

// Count returns the number of selected tasks.
func (s selection) Count() int { return len(s.IDs) }

// bulk shows the confirmation page of a bulk action.
func (v *visit) bulk() (*page, error) {
	s, err := v.selected(v.r.URL.Query(), v.now)
	if err != nil {
		return nil, err
	}
	return &page{Name: "bulk", View: "tasks", Title: "Bulk action", Body: s}, nil
}

// selected returns the tasks that match a query string or form.
func (v *visit) selected(q url.Values, at time.Time) (s selection, err error) {
	states, ok := bulks[q.Get("do")]
	if !ok {
		return s, problem.BadParameter.Errorf("do=%s is invalid; use cancel or retry", cut(q.Get("do"), 40))
	}
	if x := unknownParam(q, "do", "at", "by", "reason"); x != "" {
		return s, problem.BadParameter.Errorf("unknown filter %s", cut(x, 120))
	}
	f := taskFilter(q)
	f.Last, f.Cursor, f.Limit = 0, "", api.MaxPage
	if chosen := f.States; chosen != nil {
		states = slices.DeleteFunc(slices.Clone(states), func(x string) bool { return !slices.Contains(chosen, x) })
	}
	s = selection{Do: q.Get("do"), Kept: hidden(q), At: at, Back: link("tasks", kept(q, "", q.Get("state"))...)}
	if f.States = states; len(states) == 0 {
		return s, nil
	}
	ctx, cancel := context.WithTimeout(v.ctx, partLimit)
	defer cancel()
	for {
		p, err := tasks.ListOp.Call(ctx, v.table, f)
		if s.Slow = ctx.Err() != nil && v.ctx.Err() == nil; err != nil && !s.Slow {
			return s, err
		}
		for i := range p.Tasks {
			t := &p.Tasks[i]
			if t.CreatedAt.After(at) || s.Do == "retry" && (t.UpdatedAt.After(at) || t.Role != "" || t.RollbackFailed) {
				continue
			}
			if s.More = len(s.IDs) == maxBulkTasks; s.More {
				return s, nil
			}
			if s.IDs = append(s.IDs, t.TaskID); len(s.First) < bulkNamed {
				s.First = append(s.First, *t)
			}
		}
		if f.Cursor = p.NextCursor; f.Cursor == "" || s.Slow {
			return s, nil
		}
	}
}

// doBulk applies a confirmed bulk action and redirects to the task list.
func (v *visit) doBulk() (*page, error) {
	at, err := time.Parse(time.RFC3339Nano, v.r.PostForm.Get("at"))
	if err != nil {
		return nil, problem.BadParameter.Errorf("at=%s is not a valid timestamp", cut(v.r.PostForm.Get("at"), 40))
	}
	s, err := v.selected(v.r.PostForm, at)
	if err != nil {
		return nil, err
	}
	if err := v.may(actions[s.Do].uses); err != nil {
		return nil, err
	}
	refused, first := v.each(actions[s.Do], s.IDs)
	if first == nil {
		v.redirect(s.Back)
		return nil, nil
	}
	e := *first
	e.Detail = fmt.Sprintf("%d of %d tasks were not changed. First error: %s", refused, len(s.IDs), strings.TrimSuffix(e.Detail, "."))
	return &page{Name: "problem", View: "tasks", Title: "Some tasks were not changed", Body: &e, Status: http.StatusConflict}, nil
}

// each applies an action to many tasks. It returns the number of failures and the first error.
func (v *visit) each(a action, ids []string) (refused int, first *api.Error) {
	var (
		mu   sync.Mutex
		all  contain.Group
		next = make(chan string)
	)
	for range min(bulkConcurrency, len(ids)) {
		all.Go(func() {
			for id := range next {
				if err := contain.Call(v.cfg.Logger, "console action", func() error { _, err := v.do(a, id); return err }); err != nil {
					mu.Lock()
					if refused++; first == nil {
						first = problem.From(err)
					}
					mu.Unlock()
				}
			}
		})
	}
	for _, id := range ids {
		next <- id
	}
	close(next)
	all.Wait()
	return refused, first
}

package console

import (
	"context"
	"fmt"
	"maps"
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
	"cancel":  {"awaiting_approval", "running", "assigned", "ready", "submitted"},
	"retry":   {"failed", "timed_out", "cancelled", "rolled_back"},
	"dismiss": deadLetterStates,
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

	Guarded bool // the cluster refuses to retry a handled failure
}

// Count returns the number of selected tasks.
func (s selection) Count() int { return len(s.IDs) }

// bulk shows the confirmation page of a bulk action.
func (v *visit) bulk() (*page, error) {
	s, err := v.selected(v.r.URL.Query(), v.now)
	if err != nil {
		return nil, err
	}
	s.Guarded = v.frames.of(v).retriesWorkflows()
	return &page{Name: "bulk", View: "tasks", Title: "Bulk action", Body: s}, nil
}

// selected returns the tasks that match a query string or form.
func (v *visit) selected(q url.Values, at time.Time) (s selection, err error) {
	states, ok := bulks[q.Get("do")]
	if !ok {
		return s, problem.BadParameter.Errorf("do=%s is invalid; use cancel, retry or dismiss", cut(q.Get("do"), 40))
	}
	if x := unknownParam(q, "do", "at", "by", "reason"); x != "" {
		return s, problem.BadParameter.Errorf("unknown filter %s", cut(x, 120))
	}
	f := taskFilter(q)
	f.Last, f.Cursor, f.Limit = 0, "", api.MaxPage
	f.DeadLetters = f.DeadLetters || q.Get("do") == "dismiss"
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
			if t.CreatedAt.After(at) || s.Do != "cancel" && (t.UpdatedAt.After(at) || t.Role != "" || t.RollbackFailed) {
				continue
			}
			if t.State == "rolled_back" && !t.DeadLetter { // someone has asked for the rollback, or accepted it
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
	return v.applyBulk(s.Do, s.IDs, s.Back), nil
}

// refusalReasons describes the error codes with which the cluster refuses single tasks of a bulk action.
var refusalReasons = map[string]string{
	"failure_handled":    "Already handled by their workflow",
	"retry_needs_choice": "In need of a choice on their own page",
	"bad_state":          "In another state by now",
}

// applyBulk applies an action to every task that accepts it. It returns a page that counts the other tasks, or else
// redirects to back.
func (v *visit) applyBulk(do string, ids []string, back string) *page {
	a := actions[do]
	if do == "retry" {
		a.fields = []string{"by"} // force and from_step are choices about one task
	}
	refusals := v.each(a, ids)
	if len(refusals) == 0 {
		v.redirect(back)
		return nil
	}
	counts := map[string]int{}
	e := *refusals[0]
	e.Hint = "" // advice about one skipped task does not hold for the others
	for _, refusal := range refusals {
		reason, known := refusalReasons[refusal.Code]
		if !known {
			reason = "Other errors"
			e = *refusal
		}
		counts[reason]++
	}
	summary := fmt.Sprintf("%d of %d tasks were skipped.", len(refusals), len(ids))
	for _, reason := range slices.Sorted(maps.Keys(counts)) {
		summary += fmt.Sprintf(" %s: %d.", reason, counts[reason])
	}
	e.Detail = summary + " For example: " + strings.TrimSuffix(e.Detail, ".")
	return &page{Name: "problem", View: "tasks", Title: "Some tasks were skipped", Body: &e, Status: http.StatusConflict}
}

// each applies an action to many tasks, and returns the errors.
func (v *visit) each(a action, ids []string) (refusals []*api.Error) {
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
					refusals = append(refusals, problem.From(err))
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
	return refusals
}

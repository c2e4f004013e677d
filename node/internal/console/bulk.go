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
)

const (
	bulkMost    = 10_000 // tasks that one form changes
	bulkAtATime = 32     // of them; the ledger takes them in batches
	bulkNamed   = 8      // are shown before anybody decides
)

// bulks are what may be done to all tasks that a filter selects, with the states in
// which it can be.
var bulks = map[string][]string{
	"cancel": {"awaiting_approval", "running", "assigned", "ready", "submitted"},
	"retry":  {"failed", "timed_out", "cancelled"},
}

// selection is all that a bulk action is about, as it was shown.
type selection struct {
	Do    string
	Kept  [][2]string // the filter
	At    time.Time   // what came or changed later is left alone
	Back  string
	First []api.Task
	IDs   []string
	More  bool // there are more than one form changes
	Slow  bool // not all could be counted in time
	Err   *api.Error
}

// Count is how many tasks will change.
func (s selection) Count() int { return len(s.IDs) }

// bulk counts what an action would change, before anybody decides.
func (v *visit) bulk() (*page, error) {
	s, err := v.selected(v.r.URL.Query(), v.now)
	if err != nil {
		return nil, err
	}
	return &page{Name: "bulk", View: "tasks", Title: "All of these tasks", Body: s}, nil
}

// selected lists the tasks that an address or a form means.
func (v *visit) selected(q url.Values, at time.Time) (s selection, err error) {
	states, ok := bulks[q.Get("do")]
	if !ok {
		return s, problem.BadParameter("do=%s is neither cancel nor retry", cut(q.Get("do"), 40))
	}
	if x := stray(q, "do", "at", "by", "reason"); x != "" {
		return s, problem.BadParameter("%s is no filter", cut(x, 120))
	}
	f := choose(q)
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
		p, err := v.b.Tasks(ctx, f)
		if s.Slow = ctx.Err() != nil && v.ctx.Err() == nil; err != nil && !s.Slow {
			return s, err
		}
		for i := range p.Tasks {
			t := &p.Tasks[i]
			if t.CreatedAt.After(at) || s.Do == "retry" && (t.UpdatedAt.After(at) || t.Role != "" || t.RollbackFailed) {
				continue
			}
			if s.More = len(s.IDs) == bulkMost; s.More {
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

// doBulk changes what was counted, and leads back to the list.
func (v *visit) doBulk() (*page, error) {
	if err := v.r.ParseForm(); err != nil {
		return nil, problem.UnreadableBody(err)
	}
	at, err := time.Parse(time.RFC3339Nano, v.r.PostForm.Get("at"))
	if err != nil {
		return nil, problem.BadParameter("at=%s is not when the tasks were counted", cut(v.r.PostForm.Get("at"), 40))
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
		v.goTo(s.Back)
		return nil, nil
	}
	e := *first
	e.Detail = fmt.Sprintf("%d of %d tasks are as they were. The first: %s", refused, len(s.IDs), strings.TrimSuffix(e.Detail, "."))
	return &page{Name: "problem", View: "tasks", Title: "Not all could be changed", Body: &e, Status: http.StatusConflict}, nil
}

// each does the same to many tasks. It counts those that refuse, and keeps a reason.
func (v *visit) each(a action, ids []string) (refused int, first *api.Error) {
	var (
		mu   sync.Mutex
		all  contain.Group
		next = make(chan string)
	)
	for range min(bulkAtATime, len(ids)) {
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

package tasks

import (
	"cmp"
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/sorting"
)

// aheadMillis bounds how far the timestamp at the start of a task ID may be ahead of ledger time.
const aheadMillis = 10_000

// newest returns the most recent tasks that match f, newest first. It returns fewer than f.Last if
// their payloads exceed the page size.
func (n *Tasks) newest(ctx context.Context, f api.TaskFilter, hidden []string) (api.TaskPage, error) {
	page := api.TaskPage{Tasks: []api.Task{}}
	if f.Last < 0 || f.Cursor != "" || f.Limit != 0 || f.RollbackFailed {
		return page, problem.BadParameter.Errorf("last=%d must be between 1 and %d and cannot be combined with limit, cursor or rollback_failed", f.Last, api.MaxPage)
	}
	if err := n.Upgraded(ctx, "listing the newest tasks"); err != nil {
		return page, err
	}
	shards := n.Shards()
	answers, errs := make([]listResponse, shards), make([]error, shards)
	var all contain.Group
	for shard := uint32(1); shard < shards; shard++ { // shards are read concurrently, because each read waits for its leader
		all.Go(func() {
			answers[shard], errs[shard] = n.listShard(ctx, route.MethodNewest, listRequest{Shard: shard, Filter: f, Hidden: hidden}, n.newestHere)
		})
	}
	all.Wait()
	for shard, a := range answers {
		if errs[shard] != nil {
			return page, errs[shard]
		}
		if a.missing {
			page.MissingShards = append(page.MissingShards, uint32(shard))
		}
		page.Tasks = append(page.Tasks, a.Tasks...)
	}
	sorting.Stable(page.Tasks, func(a, b api.Task) int {
		return cmp.Or(b.CreatedAt.Compare(a.CreatedAt), cmp.Compare(b.TaskID, a.TaskID))
	})
	page.Tasks = page.Tasks[:fitting(page.Tasks, f.Last)]
	return page, nil
}

// fitting returns the length of the longest prefix of list that fits in a page.
func fitting(list []api.Task, most int) int {
	size := 0
	for i := range list {
		if size += payload(&list[i]); i == most || i > 0 && size > route.PageBytes {
			return i
		}
	}
	return len(list)
}

// newestHere lists the newest tasks of one shard on its leader.
func (n *Tasks) newestHere(ctx context.Context, q listRequest) (listResponse, error) {
	m, err := n.CurrentShard(ctx, q.Shard)
	if err != nil {
		return listResponse{}, err
	}
	out := listResponse{Tasks: []api.Task{}}
	if list, ok, err := n.held(m, &q); err != nil {
		return out, err
	} else if ok {
		slices.Reverse(list)
		_, err := n.addNewest(&out, m, list, &q)
		return out, err
	}
	lq := n.queryOf(q.Shard, &q.Filter)
	if noTasksInStates(m, &lq) {
		return out, nil
	}
	if t := q.Filter.Before; !t.IsZero() {
		lq.Before = ledger.NewTaskID(q.Shard, t.UnixMilli()+aheadMillis, 0)
	}
	for {
		var page ledger.Page
		var err error
		lq.Limit = min(q.Filter.Last-len(out.Tasks), stepTasks)
		m.View(func(t *ledger.Tasks) { page, err = t.ScanBack(lq) })
		if err != nil {
			return out, problem.Internal(err)
		}
		if full, err := n.addNewest(&out, m, page.Tasks, &q); err != nil || full || !page.More {
			return out, err
		}
		if lq.Before = page.Next; ctx.Err() != nil {
			return out, ctx.Err()
		}
	}
}

// addNewest appends the tasks that match q to a page, and reports whether the page is full.
func (n *Tasks) addNewest(out *listResponse, m *route.TaskMachine, list []ledger.Task, q *listRequest) (full bool, err error) {
	want := ledger.AllPayloads
	if q.Filter.Brief {
		want = ledger.PayloadContext // it holds the traceparent
	}
	for i := range list {
		t, ok, err := n.renderMatch(m, list[i], q, want)
		if err != nil {
			return false, err
		}
		if !ok {
			continue
		}
		if q.Filter.Brief {
			shorten(&t)
		}
		if out.size += payload(&t); len(out.Tasks) > 0 && out.size > route.PageBytes {
			return true, nil
		}
		if out.Tasks = append(out.Tasks, t); len(out.Tasks) >= q.Filter.Last {
			return true, nil
		}
	}
	return false, nil
}

// shorten removes the user-supplied payloads from a task, except for its progress.
func shorten(t *api.Task) {
	t.Description, t.Input, t.Context, t.Result, t.Verify, t.Rollback, t.Snapshot, t.Checkpoint, t.Handoffs = "", nil, nil, nil, nil, nil, nil, nil, nil
}

package main

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Limits of reading ahead.
const (
	minTasksToList     = 256             // remaining tasks; fewer are read quickly, and a list may be slow
	minReadAhead       = 16              // tasks that make a list cheaper than single reads
	maxListedPerWanted = 4               // a page with a lower share of awaited tasks ends the lists of its window
	maxReadAhead       = 2000            // tasks in one window
	maxReadAheadPages  = 8               // bounds the cost of unrelated tasks
	readAheadWait      = time.Second     // for a window's last task; also the longest delay of a line of output
	minTimeToWaitAhead = 4 * time.Second // before --timeout; covers readAheadWait and the 2 s until a wait is explained
)

// readAhead saves most of the requests of waiting for many tasks in order.
//
// No route waits for several tasks, but tasks that were submitted together have adjacent creation times. After a
// single read, it therefore lists the completed tasks that were created between that task and one further ahead.
// The list is only a shortcut. A task that it lacks is read singly, so failures, deletions and errors are reported
// as without it. If lists save little, as with slow jobs or scattered IDs, they become exponentially rarer.
// A completed task can still be rolled back, so a list is discarded after a read that blocked.
// A listed task lacks some fields, so a command that prints whole tasks cannot read ahead.
type readAhead struct {
	client *client.Client
	ids    []string
	scope  api.TaskFilter // the filter that selected ids, if any

	wanted    map[string]bool // ids as a set; nil before the first list
	completed map[string]bool // from the latest list; nil before the first
	hits      int             // tasks taken from completed
	discarded int             // unused tasks of the latest list, if it was discarded
	blocked   bool            // a read has blocked, so further tasks are probably running
	nextList  int             // index in ids of the first task that may cause a list
	backoff   int             // tasks between two lists that save little
}

// skip reports whether the task is known to have completed, so that it needs no read.
func (r *readAhead) skip(id string) bool {
	if r.completed[id] {
		r.hits++
	}
	return r.completed[id]
}

// read is [client.Client.Wait]. While it has a list, it first reads without waiting, to learn whether the read blocks.
func (r *readAhead) read(ctx context.Context, id string) (api.Task, error) {
	if len(r.completed) == 0 {
		return r.client.Wait(ctx, id)
	}
	began := time.Now()
	t, err := r.client.Task(ctx, id, 0)
	running := err == nil && t.CompletedAt == nil
	if running || time.Since(began) > readAheadWait { // retries during an outage block too
		r.blocked = true
		r.discarded = len(r.completed) - r.hits
		clear(r.completed)
	}
	if running {
		return r.client.Wait(ctx, id)
	}
	return t, err
}

// after may list the tasks that follow ids[i]. Call it with the result of each single read.
func (r *readAhead) after(ctx context.Context, i int, t *api.Task) {
	if !r.listIsDue(i) {
		return
	}
	r.hits = 0
	r.discarded = 0
	r.completed = map[string]bool{}
	window := r.ids[i+1 : min(i+1+maxReadAhead, len(r.ids))]
	switch sparse, err := r.list(ctx, t, window); {
	case err != nil:
		r.nextList = len(r.ids) // such as a token that may not list; single reads report any error that matters
	case sparse:
		r.nextList = max(r.nextList, i+len(window))
	}
}

// listIsDue decides whether to list the tasks after ids[i], and updates the backoff.
func (r *readAhead) listIsDue(i int) bool {
	remaining := r.ids[i+1:]
	if i < r.nextList || len(remaining) < minTasksToList || r.completed[remaining[0]] {
		return false
	}
	if r.completed == nil || r.hits >= max(minReadAhead, r.discarded) {
		r.backoff = 0
	} else {
		r.backoff = max(2*r.backoff, minReadAhead)
	}
	r.nextList = i + r.backoff
	return true
}

// list adds the completed tasks that were created from first to the end of the window. It stops early, and reports
// the window as sparse, if a page has mostly unrelated tasks: they may be large, and the node must read them.
func (r *readAhead) list(ctx context.Context, first *api.Task, window []string) (sparse bool, _ error) {
	deadline, ok := ctx.Deadline()
	timeoutIsNear := ok && time.Until(deadline) < minTimeToWaitAhead
	var wait time.Duration
	if r.blocked && !timeoutIsNear {
		wait = readAheadWait // so that one list has many tasks, although they are still running
	}
	last, err := r.client.Task(ctx, window[len(window)-1], wait)
	if err != nil || last.CreatedAt.Before(first.CreatedAt) {
		return false, err
	}
	limit := min(len(window)+2, api.MaxPage) // room for first and one more, because a full page has a cursor
	f := api.TaskFilter{FleetID: first.FleetID, States: []string{"completed"}, Newest: true, Limit: limit,
		SessionID: r.scope.SessionID, ParentTaskID: r.scope.ParentTaskID, NoParent: r.scope.NoParent, Customer: r.scope.Customer,
		Since: first.CreatedAt, Until: last.CreatedAt.Add(time.Millisecond)}
	if first.Action == last.Action && first.Target == last.Target {
		f.Action = first.Action
		f.Target = first.Target
	}
	for range maxReadAheadPages {
		page, err := r.client.Tasks(ctx, f)
		if err != nil {
			return false, err
		}
		wanted := r.add(page.Tasks)
		if page.NextCursor == "" {
			break
		}
		if len(page.Tasks) > maxListedPerWanted*wanted {
			return true, nil
		}
		f.Cursor = page.NextCursor
	}
	return false, nil
}

// add records the awaited tasks of a page, and returns their number.
func (r *readAhead) add(tasks []api.Task) (wanted int) {
	if r.wanted == nil {
		r.wanted = make(map[string]bool, len(r.ids))
		for _, id := range r.ids {
			r.wanted[id] = true
		}
	}
	for i := range tasks {
		if t := &tasks[i]; r.wanted[t.TaskID] {
			r.completed[t.TaskID] = t.State == "completed"
			wanted++
		}
	}
	return wanted
}

package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// finishedTasks is a fake node. Task i has the ID i, and was created i milliseconds after the epoch.
type finishedTasks struct {
	count, failed int
	pageSize      int // 0 refuses lists
	reads, lists  atomic.Int64
}

func (f *finishedTasks) task(i int) api.Task {
	t := api.Task{TaskID: fmt.Sprintf("t%026d", i), State: "completed", CreatedAt: time.UnixMilli(int64(i)), CompletedAt: new(time.Unix(100, 0))}
	if i == f.failed {
		t.State = "failed"
	}
	return t
}

func (f *finishedTasks) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if id, ok := strings.CutPrefix(r.URL.Path, "/v1/tasks/t"); ok {
		f.reads.Add(1)
		i, _ := strconv.Atoi(id)
		_ = json.NewEncoder(w).Encode(f.task(i))
		return
	}
	f.lists.Add(1)
	if f.pageSize == 0 {
		w.WriteHeader(http.StatusBadRequest)
		_ = json.NewEncoder(w).Encode(api.Errorf(400, 2, "invalid_request", api.RetryNo, "unknown parameter since"))
		return
	}
	since, _ := time.Parse(time.RFC3339Nano, r.FormValue("since"))
	until, _ := time.Parse(time.RFC3339Nano, r.FormValue("until"))
	end := int(until.UnixMilli())
	if cursor := r.FormValue("cursor"); cursor != "" {
		end, _ = strconv.Atoi(cursor)
	}
	var page api.TaskPage
	for i := end - 1; i >= int(since.UnixMilli()); i-- {
		page.Tasks = append(page.Tasks, f.task(i))
		if len(page.Tasks) == f.pageSize {
			page.NextCursor = strconv.Itoa(i)
			break
		}
	}
	_ = json.NewEncoder(w).Encode(page)
}

func TestWaitReadsAhead(t *testing.T) {
	for name, c := range map[string]struct {
		node               *finishedTasks
		reversed           bool
		maxReads, maxLists int64
	}{
		"two windows":   {&finishedTasks{count: maxReadAhead + 100, failed: 7, pageSize: api.MaxPage}, false, 5, 4},
		"few tasks":     {&finishedTasks{count: minReadAhead, failed: 7, pageSize: api.MaxPage}, false, minReadAhead, 0},
		"list refused":  {&finishedTasks{count: 100, failed: 7}, false, 101, 1},
		"useless lists": {&finishedTasks{count: 200, failed: 7, pageSize: 1}, false, 200, 5 * maxReadAheadPages},
		"newest first":  {&finishedTasks{count: 200, failed: 7, pageSize: api.MaxPage}, true, 205, 0},
	} {
		server := httptest.NewServer(c.node)
		t.Cleanup(server.Close)
		t.Setenv("QUORATE_API", server.URL)
		var ids []string
		for i := range c.node.count {
			ids = append(ids, c.node.task(i).TaskID)
		}
		if c.reversed {
			slices.Reverse(ids)
		}
		var out, errs strings.Builder
		exit := run(append([]string{"task", "wait"}, ids...), strings.NewReader(""), &out, &errs)
		summary := fmt.Sprintf("%d completed, 1 did not complete\n", c.node.count-1)
		failure := "task " + c.node.task(c.node.failed).TaskID + " ended failed"
		if exit != 1 || out.String() != summary || !strings.HasPrefix(errs.String(), failure) {
			t.Errorf("%s: exit %d, %q, %q; want 1, %q, %q", name, exit, &out, &errs, summary, failure)
		}
		if reads, lists := c.node.reads.Load(), c.node.lists.Load(); reads > c.maxReads || lists > c.maxLists {
			t.Errorf("%s: %d reads and %d lists, want at most %d and %d", name, reads, lists, c.maxReads, c.maxLists)
		}
	}
}

// A listing omits output_patch.
func TestWaitWithJSONReadsWholeTasks(t *testing.T) {
	node := &finishedTasks{count: 2 * minReadAhead, failed: -1, pageSize: api.MaxPage}
	server := httptest.NewServer(node)
	defer server.Close()
	t.Setenv("QUORATE_API", server.URL)
	args := []string{"task", "wait", "--json"}
	for i := range node.count {
		args = append(args, node.task(i).TaskID)
	}
	var out, errs strings.Builder
	exit := run(args, strings.NewReader(""), &out, &errs)
	if lines := strings.Count(out.String(), "\n"); exit != 0 || lines != node.count || node.lists.Load() != 0 {
		t.Errorf("exit %d, %d lines, %d lists, %q; want 0, %d lines and no list", exit, lines, node.lists.Load(), &errs, node.count)
	}
}

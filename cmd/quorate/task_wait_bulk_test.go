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
	others        int // tasks of other sessions that were created after each task
	listedOthers  atomic.Int64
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
	end := f.count
	if until, err := time.Parse(time.RFC3339Nano, r.FormValue("until")); err == nil {
		end = int(until.UnixMilli())
	}
	limit, _ := strconv.Atoi(r.FormValue("limit"))
	if cursor := r.FormValue("cursor"); cursor != "" {
		end, _ = strconv.Atoi(cursor)
	}
	var page api.TaskPage
	for i := end - 1; i >= int(max(since.UnixMilli(), 0)); i-- {
		page.Tasks = append(page.Tasks, f.task(i))
		for j := 0; j < f.others && r.FormValue("session_id") == ""; j++ {
			page.Tasks = append(page.Tasks, f.task(f.count+i*f.others+j))
			f.listedOthers.Add(1)
		}
		if len(page.Tasks) >= min(limit, f.pageSize) {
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
		"two windows":   {&finishedTasks{count: maxReadAhead + 300, failed: 7, pageSize: api.MaxPage}, false, 5, 4},
		"few tasks":     {&finishedTasks{count: 250, failed: 7, pageSize: api.MaxPage}, false, 250, 0},
		"list refused":  {&finishedTasks{count: 400, failed: 7}, false, 401, 1},
		"useless lists": {&finishedTasks{count: 450, failed: 7, pageSize: 1}, false, 450, 5 * maxReadAheadPages},
		"newest first":  {&finishedTasks{count: 450, failed: 7, pageSize: api.MaxPage}, true, 455, 0},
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

// Listing another user's large tasks can cost much more than the single reads that it saves.
func TestWaitListsFewUnrelatedTasks(t *testing.T) {
	for name, c := range map[string]struct {
		count               int
		session             bool
		maxReads, maxOthers int64
	}{
		"few tasks": {count: 20, maxReads: 20},
		"session":   {count: 600, session: true, maxReads: 2},
		"IDs":       {count: 600, maxReads: 600, maxOthers: 600},
	} {
		node := &finishedTasks{count: c.count, failed: -1, pageSize: api.MaxPage, others: 25}
		server := httptest.NewServer(node)
		t.Cleanup(server.Close)
		args := []string{"task", "wait", "--api", server.URL}
		if c.session {
			args = append(args, "--session", "mine")
		} else {
			for i := range node.count {
				args = append(args, node.task(i).TaskID)
			}
		}
		var out, errs strings.Builder
		exit := run(args, strings.NewReader(""), &out, &errs)
		if reads, others := node.reads.Load(), node.listedOthers.Load(); exit != 0 || reads > c.maxReads || others > c.maxOthers {
			t.Errorf("%s: exit %d, %d reads, %d unrelated tasks, %q; want 0, and at most %d and %d", name, exit, reads, others, &errs, c.maxReads, c.maxOthers)
		}
	}
}

// A listing omits output_patch.
func TestWaitWithJSONReadsWholeTasks(t *testing.T) {
	node := &finishedTasks{count: 300, failed: -1, pageSize: api.MaxPage}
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

package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// serveListedTasks lists all tasks, but reads only those that have a result.
func serveListedTasks(t *testing.T, tasks ...api.Task) (url string) {
	for i := range tasks {
		tasks[i].TaskID = fmt.Sprintf("t000g38mqgrbq0gfect17jv%d7lg", i)
		tasks[i].State = "completed"
		tasks[i].CompletedAt = new(time.Now())
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Path == "/v1/tasks" {
			_ = json.NewEncoder(w).Encode(api.TaskPage{Tasks: tasks})
			return
		}
		for _, x := range tasks {
			if r.URL.Path == "/v1/tasks/"+x.TaskID && x.Result != nil {
				_ = json.NewEncoder(w).Encode(x)
				return
			}
		}
		w.WriteHeader(http.StatusNotFound)
		_ = json.NewEncoder(w).Encode(api.Errorf(404, 5, "task_not_found", api.RetryNo, "no such task"))
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestWaitAndOutputReportDeletedTasks(t *testing.T) {
	whole, marked := api.Task{Result: []byte("7")}, api.Task{Result: []byte("7"), SessionGap: true}
	for name, tc := range map[string]struct {
		tasks  []api.Task
		flag   string
		exit   int
		stderr string
	}{
		"whole":             {[]api.Task{whole, whole}, "--session=b", 0, ""},
		"gap":               {[]api.Task{whole, marked}, "--session=b", 1, `session "b" is incomplete`},
		"gap before since":  {[]api.Task{whole, marked}, "--session=b --since=1h", 0, ""},
		"gap beside a key":  {[]api.Task{whole, marked}, "--session=b --key=k", 0, ""},
		"gap, dead letters": {[]api.Task{whole, marked}, "--session=b --dead-letters", 0, ""},
		"gap, unfinished":   {[]api.Task{whole, marked}, "--session=b --state=queued,leased", 0, ""},
		"gap, finished":     {[]api.Task{whole, marked}, "--session=b --state=queued,completed", 1, "is incomplete"},
		"deleted meanwhile": {[]api.Task{whole, {}, whole}, "--session=b", 1, "1 of the selected tasks were deleted"},
	} {
		t.Setenv("QUORATE_API", serveListedTasks(t, tc.tasks...))
		for command, stdout := range map[string]string{"wait": "2 completed, 0 did not complete\n", "output": "7\n7\n"} {
			var out, errs strings.Builder
			exit := run(strings.Fields("task "+command+" "+tc.flag), strings.NewReader(""), &out, &errs)
			if exit != tc.exit || out.String() != stdout || !strings.Contains(errs.String(), tc.stderr) {
				t.Errorf("%s, %s: exit %d, %q, %q; want %d, %q, %q", name, command, exit, &out, &errs, tc.exit, stdout, tc.stderr)
			}
		}
	}
}

func TestTaskLabelShowsShellCharacters(t *testing.T) {
	var x api.Task
	x.Input = []byte(`"a \u003e\u003eb \u0026 \\u003c"`)
	if got, want := labelTask(&x), ` ("a >>b & \\u003c")`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

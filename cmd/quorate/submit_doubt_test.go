package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestSubmitPrintsTheKeyOfATaskThatMayExist(t *testing.T) {
	noLeader := api.Errorf(503, 5, "no_leader", api.RetryLater, "no leader").WithHint("start the nodes")
	unknown := api.Errorf(504, 5, "outcome_unknown", api.RetrySameKey, "timed out")
	full := &api.Error{Code: "memory_full", Status: 507, Retry: api.RetryLater, SpareKey: "auto-spare"}
	for name, x := range map[string]struct {
		script   []*api.Error // nil accepts the task; later requests get noLeader
		flags    []string
		retry    api.Retry
		printKey bool
	}{
		"rejected":          {nil, nil, api.RetryLater, false},
		"unknown":           {[]*api.Error{unknown}, nil, api.RetrySameKey, true},
		"spare key":         {[]*api.Error{full, unknown}, nil, api.RetrySameKey, true},
		"given key":         {[]*api.Error{unknown}, []string{"--key", "mine"}, api.RetrySameKey, true},
		"failure of --wait": {[]*api.Error{nil}, []string{"--wait"}, api.RetrySameKey, true},
	} {
		var mu sync.Mutex
		var keys []string
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			rejection := noLeader
			var spec api.TaskSpec
			if r.URL.Path == "/v1/tasks" && json.NewDecoder(r.Body).Decode(&spec) == nil {
				keys = append(keys, spec.IdempotencyKey)
				if len(keys) <= len(x.script) {
					rejection = x.script[len(keys)-1]
				}
			}
			if rejection == nil {
				printJSONLine(w, api.SubmitVerdict{TaskID: "t1"})
				return
			}
			refuse(w, rejection)
		}))
		var out, errs strings.Builder
		code := run(append([]string{"submit", "mail:one", "--json", "--api", server.URL, "--patience", "200ms"}, x.flags...), nil, &out, &errs)
		server.Close()
		var e api.Error
		if err := json.Unmarshal([]byte(errs.String()), &e); err != nil || code != exitRefused || out.Len() > 0 {
			t.Fatalf("%s: exit code %d, want %d and only an error\n%s%s", name, code, exitRefused, &out, &errs)
		}
		if e.Code != noLeader.Code || e.Retry != x.retry || !strings.HasPrefix(e.Hint, noLeader.Hint) {
			t.Errorf("%s: got %+v, want no_leader with its hint and retry %s", name, e, x.retry)
		}
		if key := keys[len(keys)-1]; strings.HasSuffix(e.Hint, "--key "+key) != x.printKey {
			t.Errorf("%s: the hint is %q; want --key %s in it: %t", name, e.Hint, key, x.printKey)
		}
	}
}

func TestSubmitSaysWhetherABatchInDoubtCanBeRepeated(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		refuse(w, api.Errorf(504, 5, "outcome_unknown", api.RetrySameKey, "timed out"))
	}))
	defer server.Close()
	for want, flags := range map[string][]string{"would be stored twice": nil, "safe to submit them again": {"--key", "batch"}} {
		var out, errs strings.Builder
		args := append([]string{"submit", "mail:one", "--lines", "-", "--api", server.URL, "--patience", "200ms"}, flags...)
		if run(args, strings.NewReader("a\nb\n"), &out, &errs) == 0 || !strings.Contains(errs.String(), want) {
			t.Errorf("with %v, want a failure with %q:\n%s", flags, want, &errs)
		}
	}
}

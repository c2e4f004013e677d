//go:build e2e && !race

package conformance_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/quorate/quorate/node/api"
)

// After a lost lease response, a worker returns that lease, but not an action that one of its handlers has declared.
func lostLeaseBesideAnAction(f *fixture) {
	lossy, err := url.Parse(f.startLossyProxy(new(atomic.Bool)))
	must(f.T, err)
	proxy := httputil.NewSingleHostReverseProxy(lossy)
	proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	var actionID atomic.Pointer[string]
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // the node rejects a truncated body
		r.Body = io.NopCloser(bytes.NewReader(body))
		if id := actionID.Load(); id != nil && strings.Contains(r.URL.Path+string(body), *id) {
			f.Errorf("the worker reported on the action: %s %s", r.URL.Path, body)
		}
		proxy.ServeHTTP(w, r)
	}))
	f.Cleanup(server.Close)
	f.startWorker(f.through(server.URL))
	f.startClient(f.direct())

	first := f.begin(job)
	spec := api.TaskSpec{Action: "call", Target: f.target, IdempotencyKey: f.target}
	action, err := f.cluster.admin.Declare(f.Context(), api.ActionRequest{TaskSpec: spec, AgentID: first.Agent})
	must(f.T, err)
	f.equal("decision", action.Decision, api.DecisionGo)
	actionID.Store(&action.TaskID)
	f.finish(f.begin(job), 1)
	f.finish(first, 1)
}

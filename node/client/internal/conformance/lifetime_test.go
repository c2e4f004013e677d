//go:build e2e && !race

package conformance_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/node/api"
)

func init() {
	scenarios["hung handlers"] = hungHandlers
	scenarios["default drain"] = defaultDrain
	scenarios["late lease"] = lateLease
}

// submitJob submits a task for the handler "task", with a deadline unless within is zero.
func (f *fixture) submitJob(within time.Duration) string {
	f.Helper()
	spec := api.TaskSpec{Action: "job", Target: f.target, Input: json.RawMessage(`{"item":""}`)}
	if within > 0 {
		spec.Deadline = new(time.Now().Add(within))
	}
	v, err := f.cluster.admin.Submit(f.Context(), spec)
	must(f.T, err)
	return v.TaskID
}

func (f *fixture) cancel(id string) {
	f.Helper()
	_, err := f.cluster.admin.CancelTree(f.Context(), id, "test")
	must(f.T, err)
}

func (f *fixture) awaitTaskState(id, state string) {
	f.Helper()
	eventually(f.T, "task "+id+" to be "+state, func() bool { return f.task(id).State == state })
}

// Handlers that ignore a cancellation or a deadline lose their slots, until the worker has too many of them.
func hungHandlers(f *fixture) {
	const slots, limit = 32, 64
	worker := f.startWorker(append(f.direct(), "SLOTS=32"))
	agent := ""
	hang := func(within time.Duration) string {
		f.submitJob(within)
		c := f.next("task")
		c.block("hang")
		agent = c.Agent
		return c.ID
	}
	awaitReason := func(text string) {
		eventually(f.T, "the agent's reason "+text, func() bool {
			a, err := f.cluster.admin.Agent(f.Context(), agent)
			return err == nil && a.StateReason == text
		})
	}
	f.cancel(hang(0))
	awaitReason("1 abandoned handler")
	hang(20 * time.Second)
	for range slots - 2 {
		f.cancel(hang(0))
	}
	awaitReason("32 abandoned handlers")
	id := f.submitJob(0)
	f.next("task").send("return", "")
	f.awaitTaskState(id, "completed")

	for range limit - slots {
		f.cancel(hang(0))
	}
	awaitReason("64 abandoned handlers; takes no tasks")
	worker.awaitExit(1)
	f.contains("output", worker.printed(), "hung handlers: 64 handlers of agent "+agent)
}

// A stopping worker names its running task, and lets it finish within 25 seconds.
func defaultDrain(f *fixture) {
	worker := f.startWorker(append(f.direct(), "DRAIN=default"))
	id := f.submitJob(0)
	c := f.next("task")
	must(f.T, worker.cmd.Process.Signal(syscall.SIGTERM))
	worker.awaitOutput("stopping: waiting up to 25 s for running tasks")
	f.contains("output", worker.printed(), "job:"+f.target+" "+id)
	c.send("return", "finished")
	worker.awaitExit(0)
	f.equal("result", string(f.task(id).Result), `"finished"`)
}

// A lease that reaches the worker after its task's deadline starts no handler.
func lateLease(f *fixture) {
	to, err := url.Parse(f.cluster.URLs()[0])
	must(f.T, err)
	leased, deliver := make(chan struct{}, 1), make(chan struct{})
	proxy := httputil.NewSingleHostReverseProxy(to)
	proxy.Transport = &http.Transport{TLSClientConfig: f.cluster.access.TLS.Clone()}
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	proxy.ModifyResponse = func(r *http.Response) error {
		r.Header.Set("Via", "1.1 test") // so that the worker does not bypass the proxy
		if r.Request.URL.Path != "/v1/leases" {
			return nil
		}
		body, err := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if strings.Contains(string(body), `"deadline"`) {
			leased <- struct{}{}
			select {
			case <-deliver:
			case <-f.Context().Done():
			}
		}
		return err
	}
	server := httptest.NewServer(proxy)
	f.Cleanup(server.Close)
	f.startWorker(f.through(server.URL))
	complete := func() {
		id := f.submitJob(0)
		c := f.next("task")
		f.equal("started task", c.ID, id)
		c.send("return", "")
		f.awaitTaskState(id, "completed")
	}
	complete() // the worker is polling
	late := f.submitJob(4 * time.Second)
	receive(f.T, "the lease", leased)
	f.awaitTaskState(late, "timed_out")
	close(deliver)
	complete()
	f.equal("further calls", len(f.calls), 0)
}

//go:build e2e && !race

package conformance_test

import (
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/quorate/quorate/node/api"
)

func init() {
	scenarios["health signals"] = healthSignals
	scenarios["proxy restart"] = proxyRestart
}

// beginLongLease starts a task whose lease needs no renewal during a scenario.
func (f *fixture) beginLongLease() *call {
	f.Helper()
	spec := api.TaskSpec{Action: "job", Target: f.target, Input: []byte(`{"item":""}`), LeaseSeconds: time.Hour.Seconds()}
	_, err := f.cluster.admin.Submit(f.Context(), spec)
	must(f.T, err)
	return f.nextSettled()
}

// nextSettled returns the next call once its worker has been in contact for a while. Its session is then open, and no
// request of the task's start is in flight, which would look like a reconnection after a kill.
func (f *fixture) nextSettled() *call {
	f.Helper()
	c := f.next("task")
	settled := time.Now().Add(time.Second)
	eventually(f.T, "a later contact of agent "+c.Agent, func() bool {
		a, err := f.cluster.admin.Agent(f.Context(), c.Agent)
		return err == nil && a.LastHeartbeat != nil && a.LastHeartbeat.After(settled)
	})
	return c
}

// agentState returns an agent's state, or "gone" if it is not registered.
func (f *fixture) agentState(id string) string {
	f.Helper()
	a, err := f.cluster.admin.Agent(f.Context(), id)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Status == http.StatusNotFound {
		return "gone"
	}
	must(f.T, err)
	return a.State
}

func (f *fixture) awaitAgentState(id, state string) {
	f.Helper()
	eventually(f.T, "agent "+id+" to be "+state, func() bool { return f.agentState(id) == state })
}

// A worker is healthy only while it can take tasks, and each other state clears without an operator.
func healthSignals(f *fixture) {
	env := append(f.direct(), "SLOTS=1", "DRAIN=default")
	killed := f.startWorker(append([]string{unproxied}, env...))
	crashed := f.beginLongLease()
	must(f.T, killed.cmd.Process.Kill())
	f.awaitAgentState(crashed.Agent, api.AgentOffline)

	worker := f.startWorker(env)
	c := f.nextSettled()
	must(f.T, worker.cmd.Process.Signal(syscall.SIGSTOP))
	f.awaitAgentState(c.Agent, api.AgentUnresponsive)
	must(f.T, worker.cmd.Process.Signal(syscall.SIGCONT))
	f.awaitAgentState(c.Agent, api.AgentHealthy)

	// The worker has no free slot and no renewal is due, so it is as quiet as a live worker can be.
	eventually(f.T, "the replaced worker to disappear", func() bool {
		f.equal("state of the busy worker", f.agentState(c.Agent), api.AgentHealthy)
		return f.agentState(crashed.Agent) == "gone"
	})

	must(f.T, worker.cmd.Process.Signal(syscall.SIGTERM))
	f.awaitAgentState(c.Agent, api.AgentDraining)
	c.send("return", "finished")
	worker.awaitExit(0)
	f.equal("state of the stopped worker", f.agentState(c.Agent), "gone")
	f.equal("result", string(f.task(c.ID).Result), `"finished"`)
	f.equal("attempts", f.task(c.ID).Attempts, 2) // the freeze has used none
}

// A worker keeps its task while a proxy restarts, and also if it is killed, which the node cannot tell apart.
func proxyRestart(f *fixture) {
	const downtime = 3 * time.Second
	node, err := url.Parse(f.cluster.URLs()[0])
	must(f.T, err)
	var hasSession, down atomic.Bool
	proxy := &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(node) }, // like a TCP load balancer, it adds no header
		Transport: &http.Transport{TLSClientConfig: f.cluster.access.TLS.Clone()},
		ErrorLog:  log.New(io.Discard, "", 0),
		ModifyResponse: func(r *http.Response) error {
			r.Header.Set("Via", "1.1 test") // so that the worker does not bypass the proxy
			if r.Header.Get("Content-Type") == "application/x-ndjson" {
				hasSession.Store(true)
			}
			return nil
		},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	f.Cleanup(server.Close)
	worker := f.startWorker(append(f.through(server.URL), "SLOTS=1"))
	c := f.beginLongLease()
	eventually(f.T, "the session", hasSession.Load)

	down.Store(true)
	server.CloseClientConnections()
	time.Sleep(downtime) // the length of the outage is under test
	hasSession.Store(false)
	down.Store(false)
	eventually(f.T, "the next session", hasSession.Load)
	f.equal("error after the restart", f.task(c.ID).LastError, "")
	c.send("return", "")
	f.awaitTaskState(c.ID, "completed")
	f.equal("attempts", f.task(c.ID).Attempts, 1)

	c = f.beginLongLease()
	must(f.T, worker.cmd.Process.Kill())
	f.awaitAgentState(c.Agent, api.AgentUnresponsive)
	f.equal("error after the kill", f.task(c.ID).LastError, "")
}

package remote

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// mockAgent is a remote agent behind the real HTTP transport, on in-memory connections.
// A script has one response per call, separated by "|"; the last one repeats. A response is a
// body, optionally after a delay ("17s ") or a status ("503 "). An empty body drops the connection.
type mockAgent struct {
	scripts map[string]string // by method
	down    bool
	conns   chan net.Conn
	mu      sync.Mutex
	calls   map[string]int
}

func (m *mockAgent) Addr() net.Addr { return &net.TCPAddr{} }
func (m *mockAgent) Close() error   { close(m.conns); return nil }
func (m *mockAgent) Accept() (net.Conn, error) {
	if c, ok := <-m.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (m *mockAgent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var in struct{ Method string }
	if b, err := io.ReadAll(r.Body); err != nil || json.Unmarshal(b, &in) != nil {
		return
	}
	script := strings.Split(m.scripts[in.Method], "|")
	body := script[min(m.count(in.Method, 1), len(script))-1]
	prefix, rest, _ := strings.Cut(body, " ")
	if d, err := time.ParseDuration(prefix); err == nil {
		route.Sleep(r.Context(), d)
		body = rest
	} else if status, err := strconv.Atoi(prefix); err == nil {
		w.Header().Set("Location", "/moved")
		w.WriteHeader(status)
		body = rest
	}
	if body == "" {
		panic(http.ErrAbortHandler)
	}
	_, _ = io.WriteString(w, body)
}

func (m *mockAgent) count(method string, add int) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.calls[method] += add
	return m.calls[method]
}

func (m *mockAgent) start(t *testing.T, id string) *Client {
	m.conns, m.calls = make(chan net.Conn), map[string]int{}
	server := &http.Server{Handler: m}
	go server.Serve(m)
	t.Cleanup(func() { server.Close() })
	transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		if m.down {
			return nil, errors.New("connection refused")
		}
		near, far := net.Pipe()
		m.conns <- far
		return near, nil
	}}
	return NewClient(id, &Remote{URL: "http://127.0.0.1/"}, &http.Client{Transport: transport, Timeout: time.Second}, "")
}

// mockCluster holds one running task and records its settlements.
type mockCluster struct {
	Cluster
	others  map[string]*Client
	onRenew func()
	mu      sync.Mutex
	task    api.Task
	settled []api.Settlement
	inbox   []api.Envelope
}

func newMockCluster(spec api.TaskSpec) *mockCluster {
	return &mockCluster{task: api.Task{TaskID: "t", Epoch: 2, State: "running", TaskSpec: spec}, onRenew: func() {}}
}

func (c *mockCluster) run(node, leading context.Context, client *Client) {
	w := &Worker{Cluster: c, Logger: slog.New(slog.DiscardHandler), Client: client,
		Lookup: func(id string) (*Client, error) {
			return cmp.Or(c.others[id], map[string]*Client{client.agent: client}[id]), nil
		}}
	t, _ := c.Task(node, "t", 0)
	w.newAttempt(&t, &api.Lease{TaskID: t.TaskID, Epoch: t.Epoch, Guarantee: t.Guarantee}).run(node, leading)
}

func (c *mockCluster) Task(context.Context, string, time.Duration) (api.Task, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.task, nil
}

func (c *mockCluster) Follow(ctx context.Context, id string, _ api.Task, wait time.Duration) (api.Task, error) {
	route.Sleep(ctx, wait)
	return c.Task(ctx, id, 0)
}

func (c *mockCluster) Renew(context.Context, string, api.Claim) (api.Renewal, error) {
	c.onRenew()
	return api.Renewal{}, nil
}

func (c *mockCluster) Progress(_ context.Context, _ string, claim api.Claim) (api.Renewal, error) {
	if len(claim.Progress) > api.MaxProgressBytes || strings.Contains(string(claim.Progress), "explode") {
		panic("mock failure")
	}
	return api.Renewal{}, nil
}

func (c *mockCluster) Messages(context.Context, api.MessageFilter) (api.MessageList, error) {
	return api.MessageList{Messages: c.inbox}, nil
}

func (c *mockCluster) ReadMessages(_ context.Context, r api.MessagesRead) error {
	c.inbox = slices.DeleteFunc(c.inbox, func(m api.Envelope) bool { return slices.Contains(r.MessageIDs, m.MessageID) })
	return nil
}

func (c *mockCluster) Save(ctx context.Context, _ string, r api.SaveRequest, _ bool) (api.Task, error) {
	route.Sleep(ctx, time.Millisecond) // lets another node read the same version
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.task.Checkpoint; old != nil && r.Version != 0 && r.Version <= old.Version {
		return c.task, &api.Error{Status: 409, Code: "checkpoint_stale", Retry: api.RetryNo}
	}
	c.task.Checkpoint = &api.Checkpoint{Version: r.Version, State: r.State, AgentID: r.AgentID, Epoch: r.Epoch}
	return c.task, nil
}

func (c *mockCluster) Settle(_ context.Context, _ string, list []api.Settlement) ([]api.SettleVerdict, error) {
	if len(list[0].Result) > 1<<10 {
		return []api.SettleVerdict{{Error: &api.Error{Status: 413, Code: "payload_too_large", Retry: api.RetryNo}}}, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settled = append(c.settled, list...)
	return []api.SettleVerdict{{}}, nil
}

// outcomes summarizes the settlements.
func (c *mockCluster) outcomes() string {
	var words []string
	for _, s := range c.settled {
		words = append(words, s.Verdict)
		if s.NotDone {
			words = append(words, "not_done")
		}
		if s.NoRetry {
			words = append(words, "no_retry")
		}
		if s.RetryAfterSeconds > 0 {
			words = append(words, "may_act="+strconv.Itoa(int(s.RetryAfterSeconds)))
		}
		if len(s.Result) > 0 {
			words = append(words, string(s.Result))
		}
	}
	return strings.Join(words, " ")
}

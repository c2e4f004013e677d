package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/stream"
)

// openWork opens a work session as the streaming API does.
func (c *testCluster) openWork(n *Node, agent, resume string, can ...string) stream.Worker {
	c.t.Helper()
	return c.resumeWork(n, agent, resume, can)
}

func (c *testCluster) resumeWork(n *Node, agent, resume string, can []string, held ...api.Held) stream.Worker {
	c.t.Helper()
	if can == nil {
		can = []string{"do:it"}
	}
	m, err := json.Marshal(manifest(agent, 0, can...))
	if err != nil {
		c.t.Fatal(err)
	}
	w, err := n.OpenWork(c.t.Context(), api.WorkHello{AgentID: agent, Manifest: m, Resume: resume, Held: held})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(w.Close)
	return w
}

func (c *testCluster) taken(w stream.Worker) api.Held {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Minute)
	defer cancel()
	got, err := w.Take(ctx, 1)
	if err != nil || len(got) != 1 {
		c.t.Fatalf("%d tasks: %v", len(got), err)
	}
	return api.Held{TaskID: got[0].TaskID, Epoch: got[0].Epoch}
}

// fencedSoon waits until a session is fenced by a newer one.
func fencedSoon(t *testing.T, w stream.Worker) {
	t.Helper()
	select {
	case <-w.Over():
		if e := problem.From(w.Why()); e.Code != "session_fenced" || e.Layer != 2 {
			t.Errorf("ended with %v", w.Why())
		}
	case <-time.After(3 * time.Minute):
		t.Fatal("the older session is not fenced")
	}
}

// A session with the same agent ID on another node fences the older one, which cannot settle the
// newer one's tasks.
func TestFencedAcrossNodes(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	older := c.openWork(c.nodes[0], "w", "")
	for i := range 4 { // rotates through the nodes
		c.eventually("heard of everywhere", func() error {
			for _, n := range c.nodes {
				if at := n.core.Load(); at.agents.Turns.Last("w") != uint32(i+1) {
					return errors.New(n.NodeID())
				}
			}
			return nil
		})
		newer := c.openWork(c.nodes[(i+1)%3], "w", "")
		fencedSoon(t, older)
		id := c.submit(c.nodes[i%3], api.TaskSpec{Action: "do", Target: "it", IdempotencyKey: fmt.Sprint(i)})
		h := c.taken(newer)
		if h.TaskID != id {
			t.Fatalf("got %s, want %s", h.TaskID, id)
		}
		vs, err := older.Settle(t.Context(), []api.Settlement{{TaskID: id, Epoch: h.Epoch - 1, Verdict: "complete"}, {TaskID: id, Epoch: h.Epoch + 1, Verdict: "complete"}})
		if err != nil || vs[0].Error == nil || vs[0].Error.Code != "stale_lease" || vs[1].Error == nil || vs[1].Error.Code != "stale_lease" || vs[0].Error.Layer != 5 {
			t.Errorf("the fenced session settled: %+v, %v", vs, err)
		}
		if vs, err = newer.Settle(t.Context(), []api.Settlement{{TaskID: id, Epoch: h.Epoch, Verdict: "complete"}}); err != nil || vs[0].Error != nil {
			t.Errorf("%+v, %v", vs, err)
		}
		older = newer
	}
}

// Of two simultaneous sessions, exactly one survives.
func TestSimultaneousSessions(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	c.register(c.nodes[0], "w", "do:it")
	for range 8 {
		a, b := c.openWork(c.nodes[0], "w", ""), c.openWork(c.nodes[1], "w", "")
		stays := a
		select {
		case <-a.Over():
			stays = b
		case <-b.Over():
		case <-time.After(3 * time.Minute):
			t.Fatal("both stay")
		}
		select {
		case <-stays.Over():
			t.Fatal("both are fenced")
		case <-time.After(100 * time.Millisecond): // allows for a late fence
		}
	}
}

// A resume token opens a new session on any node and keeps the agent's leases. Forged tokens and
// those of other agents are rejected.
func TestResumeTokens(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	id := c.submit(c.nodes[0], api.TaskSpec{Action: "do", Target: "it", LeaseSeconds: 5})
	w := c.openWork(c.nodes[0], "w", "")
	welcome, _ := w.Welcome()
	h := c.taken(w)
	for name, x := range map[string]struct{ agent, token string }{"made up": {"w", "bm8gdG9rZW4gYXQgYWxs"}, "not base64": {"w", "!"}, "short": {"w", "AA"},
		"another agent's": {"x", welcome.Resume}, "one letter off": {"w", "A" + welcome.Resume[1:]}} {
		m, _ := json.Marshal(manifest(x.agent, 0, "do:it"))
		if strings.HasPrefix(welcome.Resume, "A") && name == "one letter off" {
			x.token = "B" + welcome.Resume[1:]
		}
		_, err := c.nodes[1].OpenWork(t.Context(), api.WorkHello{AgentID: x.agent, Manifest: m, Resume: x.token})
		if e := problem.From(err); err == nil || e.Code != "bad_resume_token" || e.Layer != 2 || e.Retry != api.RetryNo {
			t.Errorf("a token that is %s: %v", name, err)
		}
	}
	for i := range 12 { // rotates through the nodes for longer than the lease
		next := c.resumeWork(c.nodes[(i+1)%3], "w", welcome.Resume, nil, h)
		if x, lost := next.Welcome(); len(lost) > 0 {
			t.Fatalf("lost %+v", lost)
		} else {
			welcome = x
		}
		fencedSoon(t, w)
		w = next
		time.Sleep(450 * time.Millisecond) // a fraction of the lease
	}
	if vs, err := w.Settle(t.Context(), []api.Settlement{{TaskID: id, Epoch: h.Epoch, Verdict: "complete"}}); err != nil || vs[0].Error != nil {
		t.Fatalf("%+v, %v", vs, err)
	}
	if x := c.task(c.nodes[0], id); x.Attempts != 1 || x.State != "completed" {
		t.Errorf("%s after %d attempts", x.State, x.Attempts)
	}
}

// Tasks that a reconnecting agent does not report are released, because its new session would
// otherwise renew them forever. An exactly_once task becomes unknown.
func TestForgottenTasks(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, func(cfg *Config) { single(cfg); cfg.AutoApprove = []string{"*:*"} })
	n := c.nodes[0]
	w := c.openWork(n, "w", "")
	kept := c.submit(n, api.TaskSpec{Action: "do", Target: "it"})
	h := c.taken(w)
	again := c.submit(n, api.TaskSpec{Action: "do", Target: "it", IdempotencyKey: "again"})
	c.taken(w)
	once := c.submit(n, api.TaskSpec{Action: "do", Target: "it", Guarantee: "exactly_once", IdempotencyKey: "once", Verify: []byte(`{"action":"look","target":"it"}`)})
	c.taken(w)
	never := c.submit(n, api.TaskSpec{Action: "do", Target: "it", Guarantee: "best_effort"})
	c.taken(w)
	welcome, _ := w.Welcome()
	w = c.resumeWork(n, "w", welcome.Resume, nil, h)
	if got := c.taken(w); got.TaskID != again {
		t.Errorf("got %s again, want %s", got.TaskID, again)
	}
	c.eventually("in doubt", func() error {
		for id, want := range map[string]string{once: "unknown", never: "failed", again: "assigned", kept: "assigned"} {
			if x := c.task(n, id); x.State != want {
				return fmt.Errorf("%s is %s, want %s", id, x.State, want)
			}
		}
		return nil
	})
	if vs, err := w.Settle(t.Context(), []api.Settlement{{TaskID: kept, Epoch: h.Epoch, Verdict: "complete"}}); err != nil || vs[0].Error != nil {
		t.Errorf("%+v, %v", vs, err)
	}
}

// A session cannot settle, claim or return a task that it does not hold.
func TestNotHeld(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, single)
	n := c.nodes[0]
	w, other := c.openWork(n, "w", ""), c.openWork(n, "x", "")
	id := c.submit(n, api.TaskSpec{Action: "do", Target: "it"})
	h := c.taken(other)
	vs, err := w.Settle(t.Context(), []api.Settlement{
		{AgentID: "x", TaskID: id, Epoch: h.Epoch, Verdict: "complete"}, // a session acts only as its own agent
		{TaskID: id, Epoch: 0, Verdict: "fail"}, {TaskID: "no such task", Epoch: 1, Verdict: "complete"}, {TaskID: id, Epoch: h.Epoch, Verdict: "shrug"}})
	if err != nil {
		t.Fatal(err)
	}
	for i, v := range vs {
		if v.Error == nil || v.Error.Layer != 5 && v.Error.Layer != 2 || v.Error.Retry != api.RetryNo {
			t.Errorf("%d: %+v", i, v.Error)
		}
	}
	gone, err := w.Claim(t.Context(), []api.HeldClaim{{Held: h, Start: true}})
	if err != nil || len(gone) != 1 || gone[0].Reason != "stale_lease" {
		t.Errorf("%+v, %v", gone, err)
	}
	w.Return([]api.Held{h})
	if vs, err := other.Settle(t.Context(), []api.Settlement{{TaskID: id, Epoch: h.Epoch, Verdict: "complete"}}); err != nil || vs[0].Error != nil {
		t.Errorf("its holder: %+v, %v", vs, err)
	}
}

// Over the stream, an exactly_once task completes once, or becomes unknown if the agent cannot tell
// its outcome.
func TestExactlyOnceOverStream(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, func(cfg *Config) { cfg.AutoApprove = []string{"do:*"} })
	calls := map[string]int{}
	stop := working(t, clientOf(t, c.nodes...), client.WorkConfig{Manifest: manifest("w", 1, "do:*"), Perform: func(_ context.Context, task *client.Task) api.Settlement {
		calls[task.TaskID]++ // calls are sequential
		if task.IdempotencyKey == "" {
			return api.Settlement{Verdict: "fail", Error: "no key"}
		}
		if task.Target == "doubt" {
			return api.Settlement{Verdict: "unknown", Error: "the line went dead"}
		}
		return api.Settlement{Verdict: "complete", Result: []byte(`"paid"`)}
	}})
	spec := func(target string) api.TaskSpec {
		return api.TaskSpec{Action: "do", Target: target, Guarantee: "exactly_once", IdempotencyKey: target, Rollback: []byte(`{"action":"undo"}`)}
	}
	sure := c.submit(c.nodes[0], spec("it"))
	doubt := api.TaskSpec{Action: "do", Target: "doubt", Guarantee: "exactly_once", IdempotencyKey: "doubt", Verify: []byte(`{"action":"look","target":"it"}`)}
	unsure := c.submit(c.nodes[1], doubt)
	if task, err := c.nodes[2].Task(t.Context(), sure, 60*time.Second); err != nil || task.State != "completed" || string(task.Result) != `"paid"` || task.Attempts != 1 {
		t.Errorf("%s, attempts %d: %v", task.State, task.Attempts, err)
	}
	c.eventually("in doubt", func() error {
		if x := c.task(c.nodes[2], unsure); x.State != "unknown" {
			return errors.New(x.State)
		}
		return nil
	})
	if err := stop(); err != nil {
		t.Error(err)
	}
	if calls[sure] != 1 || calls[unsure] != 1 {
		t.Errorf("calls: %v", calls)
	}
}

// A recall returns unstarted tasks. Started tasks stay and are reported as running.
func TestRecall(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, single)
	n := c.nodes[0]
	begun, release := make(chan struct{}, 3), make(chan struct{})
	hold := func(ctx context.Context, _ *client.Task) (any, error) {
		begun <- struct{}{}
		<-release
		return nil, nil
	}
	working(t, clientOf(t, n), client.WorkConfig{Manifest: manifest("busy", 0, "do:it"), Handler: hold, Concurrency: 1, Credit: 2})
	first := c.submit(n, api.TaskSpec{Action: "do", Target: "it", IdempotencyKey: "1"})
	<-begun
	second := c.submit(n, api.TaskSpec{Action: "do", Target: "it", IdempotencyKey: "2"})
	var list []api.Held
	c.eventually("both pushed", func() error {
		list = nil
		for _, id := range []string{first, second} {
			x := c.task(n, id)
			if x.AgentID != "busy" {
				return errors.New(x.State)
			}
			list = append(list, api.Held{TaskID: id, Epoch: x.Epoch})
		}
		return nil
	})
	idle := c.openWork(n, "idle", "")
	if !n.core.Load().agents.Sessions.Recall("busy", list) {
		t.Fatal("not connected")
	}
	if got := c.taken(idle); got.TaskID != second || got.Epoch <= list[1].Epoch {
		t.Errorf("recalled %+v, want %s with a newer epoch", got, second)
	} else if vs, err := idle.Settle(t.Context(), []api.Settlement{{TaskID: second, Epoch: got.Epoch, Verdict: "complete"}}); err != nil || vs[0].Error != nil {
		t.Errorf("%+v, %v", vs, err)
	}
	c.eventually("said to be started", func() error {
		if x := c.task(n, first); x.State != "running" || x.Epoch != list[0].Epoch {
			return fmt.Errorf("%s, epoch %d", x.State, x.Epoch)
		}
		return nil
	})
	close(release)
	if x, err := n.Task(t.Context(), first, 60*time.Second); err != nil || x.State != "completed" || x.Attempts != 1 {
		t.Errorf("%s after %d attempts: %v", x.State, x.Attempts, err)
	}
	if n.core.Load().agents.Sessions.Recall("nobody", list) {
		t.Error("told nobody")
	}
}

// Half-open connections are detected and released, and memory does not grow with their number. The
// test is not parallel because it measures the whole process.
func TestHalfOpenMemory(t *testing.T) {
	c := startCluster(t, 1, func(cfg *Config) { single(cfg); cfg.pingAfter = 700 * time.Millisecond })
	n := c.nodes[0]
	served := func() int { // counts connections by their serving goroutines
		b := make([]byte, 8<<20)
		return strings.Count(string(b[:runtime.Stack(b, true)]), "serverConn).serve(")
	}
	heap := func() int64 {
		runtime.GC()
		runtime.GC() // also frees finalized and pooled objects
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	round := func(agents int) {
		dead := newValve(t, n.APIAddr())
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for i := range agents {
			cl, err := client.New(client.Config{URLs: []string{"http://" + dead.addr}})
			if err != nil {
				t.Fatal(err)
			}
			wg.Go(func() {
				_ = cl.WorkWith(ctx, client.WorkConfig{Manifest: manifest(fmt.Sprint("w", i), 1, "do:it"), Drain: time.Millisecond,
					Handler: func(context.Context, *client.Task) (any, error) { return nil, nil }})
				cl.Close()
			})
		}
		connected := func(want int) error {
			for i := range agents {
				if n.core.Load().agents.Sessions.Connected(fmt.Sprint("w", i)) {
					want--
				}
			}
			if want != 0 {
				return fmt.Errorf("%d sessions too few", want)
			}
			return nil
		}
		c.eventually("all are connected", func() error { return connected(agents) })
		if got := served(); got < agents {
			t.Fatalf("%d connections served, of %d agents", got, agents)
		}
		dead.shut()
		c.eventually("all are found out", func() error {
			if left := served(); left > 0 {
				return fmt.Errorf("%d connections are still served", left)
			}
			return connected(0)
		})
		cancel()
		dead.close()
		wg.Wait()
	}
	// net/http keeps about 9 KiB of a lost connection until its two-minute idle timer fires, and
	// the client keeps as much for a few seconds.
	const agents, rounds, kept = 40, 2, 40 << 10
	round(agents)
	before := heap()
	for range rounds {
		round(agents)
	}
	if grown := heap() - before; grown > agents*rounds*kept {
		t.Errorf("%d half-open connections left %d KiB", agents*rounds, grown>>10)
	} else {
		t.Logf("%d half-open connections left %d KiB", agents*rounds, grown>>10)
	}
}

// valve is a TCP proxy. Once shut, it drops all traffic but keeps its connections open.
type valve struct {
	addr string
	l    net.Listener
	open chan struct{} // closed by shut
	over chan struct{} // closed by close
	wg   sync.WaitGroup
}

func newValve(t *testing.T, to string) *valve {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	v := &valve{addr: l.Addr().String(), l: l, open: make(chan struct{}), over: make(chan struct{})}
	v.wg.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", to)
			if err != nil {
				in.Close()
				continue
			}
			v.wg.Go(func() { v.pass(out, in) })
			v.wg.Go(func() { v.pass(in, out) })
		}
	})
	return v
}

func (v *valve) pass(to, from net.Conn) {
	defer to.Close()
	defer from.Close()
	b := make([]byte, 32<<10)
	for {
		n, err := from.Read(b)
		select {
		case <-v.open: // forward neither data nor EOF
			<-v.over
			return
		default:
		}
		if n > 0 {
			_, err = to.Write(b[:n])
		}
		if err != nil {
			return
		}
	}
}

func (v *valve) shut() { close(v.open) }

func (v *valve) close() {
	v.l.Close()
	close(v.over)
	v.wg.Wait()
}

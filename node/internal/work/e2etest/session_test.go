//go:build e2e

package e2etest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/stream"
	"github.com/quorate/quorate/node/internal/testhook"
)

// awaitFenced waits until a session is fenced by a newer one.
func awaitFenced(t *testing.T, w stream.Worker) {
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
	c := realtime.Start(t, 3, nil)
	older := c.OpenWork(c.Nodes[0], "w", "")
	for i := range 4 { // rotates through the nodes
		c.Eventually("all nodes to know the session", func() error {
			for _, n := range c.Nodes {
				if at := realtime.CoreOf(n); at.Agents.Turns.Last("w") != uint32(i+1) {
					return errors.New(n.NodeID())
				}
			}
			return nil
		})
		newer := c.OpenWork(c.Nodes[(i+1)%3], "w", "")
		awaitFenced(t, older)
		id := c.Submit(c.Nodes[i%3], api.TaskSpec{Action: "do", Target: "it", IdempotencyKey: fmt.Sprint(i)})
		h := c.Taken(newer)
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

// A recall returns unstarted tasks. Started tasks stay and are reported as running.
func TestRecall(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 1, realtime.Single)
	n := c.Nodes[0]
	begun, release := make(chan struct{}, 3), make(chan struct{})
	hold := func(ctx context.Context, _ *client.Task) (any, error) {
		begun <- struct{}{}
		<-release
		return nil, nil
	}
	realtime.StartWorker(t, realtime.ClientOf(t, n), client.WorkConfig{Manifest: realtime.Manifest("busy", 0, "do:it"), Handler: hold, Concurrency: 1, Credit: 2})
	first := c.Submit(n, api.TaskSpec{Action: "do", Target: "it", IdempotencyKey: "1"})
	<-begun
	second := c.Submit(n, api.TaskSpec{Action: "do", Target: "it", IdempotencyKey: "2"})
	var list []api.Held
	c.Eventually("both pushed", func() error {
		list = nil
		for _, id := range []string{first, second} {
			x := c.Task(n, id)
			if x.AgentID != "busy" {
				return errors.New(x.State)
			}
			list = append(list, api.Held{TaskID: id, Epoch: x.Epoch})
		}
		return nil
	})
	idle := c.OpenWork(n, "idle", "")
	if !realtime.CoreOf(n).Agents.Sessions.Recall("busy", list) {
		t.Fatal("not connected")
	}
	if got := c.Taken(idle); got.TaskID != second || got.Epoch <= list[1].Epoch {
		t.Errorf("recalled %+v, want %s with a newer epoch", got, second)
	} else if vs, err := idle.Settle(t.Context(), []api.Settlement{{TaskID: second, Epoch: got.Epoch, Verdict: "complete"}}); err != nil || vs[0].Error != nil {
		t.Errorf("%+v, %v", vs, err)
	}
	c.Eventually("the task to be running", func() error {
		if x := c.Task(n, first); x.State != "running" || x.Epoch != list[0].Epoch {
			return fmt.Errorf("%s, epoch %d", x.State, x.Epoch)
		}
		return nil
	})
	close(release)
	if x, err := n.Task(t.Context(), first, 60*time.Second); err != nil || x.State != "completed" || x.Attempts != 1 {
		t.Errorf("%s after %d attempts: %v", x.State, x.Attempts, err)
	}
	if realtime.CoreOf(n).Agents.Sessions.Recall("nobody", list) {
		t.Error("Recall succeeded for an unknown agent")
	}
}

// Half-open connections are detected and released, and memory does not grow with their number. The
// test is not parallel because it measures the whole process.
func TestHalfOpenMemory(t *testing.T) {
	c := realtime.Start(t, 1, func(cfg *node.Config) { realtime.Single(cfg); testhook.Of(cfg).PingAfter = 700 * time.Millisecond })
	n := c.Nodes[0]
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
		dead := newFreezableProxy(t, n.APIAddr())
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for i := range agents {
			cl, err := client.New(client.Config{URLs: []string{"http://" + dead.addr}})
			if err != nil {
				t.Fatal(err)
			}
			wg.Go(func() {
				_ = cl.WorkWith(ctx, client.WorkConfig{Manifest: realtime.Manifest(fmt.Sprint("w", i), 1, "do:it"), Drain: time.Millisecond,
					Handler: func(context.Context, *client.Task) (any, error) { return nil, nil }})
				cl.Close()
			})
		}
		connected := func(want int) error {
			for i := range agents {
				if realtime.CoreOf(n).Agents.Sessions.Connected(fmt.Sprint("w", i)) {
					want--
				}
			}
			if want != 0 {
				return fmt.Errorf("%d sessions too few", want)
			}
			return nil
		}
		c.Eventually("all are connected", func() error { return connected(agents) })
		if got := served(); got < agents {
			t.Fatalf("%d connections served, of %d agents", got, agents)
		}
		dead.shut()
		c.Eventually("all dead connections to be closed", func() error {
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

// freezableProxy is a TCP proxy. Once shut, it drops all traffic but keeps its connections open.
type freezableProxy struct {
	addr string
	l    net.Listener
	open chan struct{} // closed by shut
	over chan struct{} // closed by close
	wg   sync.WaitGroup
}

func newFreezableProxy(t *testing.T, to string) *freezableProxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	v := &freezableProxy{addr: l.Addr().String(), l: l, open: make(chan struct{}), over: make(chan struct{})}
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

func (v *freezableProxy) pass(to, from net.Conn) {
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

func (v *freezableProxy) shut() { close(v.open) }

func (v *freezableProxy) close() {
	v.l.Close()
	close(v.over)
	v.wg.Wait()
}

//go:build e2e

package workertest_test

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func pythonCommand(t *testing.T) []string {
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("the Python worker needs python3") // not part of the Go toolchain
	}
	return []string{"python3", "-B", "-c", pythonProgram}
}

func typescriptCommand(t *testing.T) []string {
	modules, err := filepath.Abs("../../typescript/node_modules")
	must(t, err)
	tsc, err := exec.LookPath(filepath.Join(modules, ".bin", "tsc"))
	if err != nil {
		t.Skip("the TypeScript worker needs node, and npm ci in node/client/typescript") // not part of the Go toolchain
	}
	dir, err := os.MkdirTemp(modules, ".test-") // where its imports resolve
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if out, err := exec.Command(tsc, "--noCheck", "--project", filepath.Dir(modules), "--outDir", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return []string{"node", "--input-type=module", "-e", typescriptProgram, filepath.Join(dir, "worker.js")}
}

func openNode(t *testing.T) *node.Node { return openNodeWith(t, node.Edge()) }

func openNodeWith(t *testing.T, cfg node.Config) *node.Node {
	cfg.DataDir, cfg.BootstrapExpect, cfg.AutoApprove = t.TempDir(), 1, []string{"*:*"}
	cfg.APIAddr, cfg.PeerAddr, cfg.GossipAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Logger = slog.New(slog.DiscardHandler)
	n, err := node.Open(cfg)
	must(t, err)
	t.Cleanup(func() { _ = n.Close() })
	must(t, n.AwaitReady(t.Context()))
	return n
}

// fixture runs workers of one language on a target that no other test uses.
type fixture struct {
	*testing.T
	node    *node.Node
	command []string
	target  string
}

func uniqueName() string { return strings.ToLower(rand.Text()) }

func (f fixture) startWorker(addr string) *exec.Cmd {
	cmd := exec.CommandContext(f.Context(), f.command[0], f.command[1:]...)
	cmd.Args = append(cmd.Args, "http://"+addr, uniqueName(), f.target)
	cmd.Stdout, cmd.Stderr = f.Output(), f.Output()
	must(f.T, cmd.Start())
	f.Cleanup(func() { _ = cmd.Wait() }) // killed with the context
	return cmd
}

// payment is a task with its own mock bank, which ignores idempotency keys.
type payment struct {
	fixture
	id                               string
	calls, paid, checks, began, quit atomic.Int32
	proceed                          chan struct{} // closing it releases the requests with the query "held"
}

func (p *payment) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	count := map[string]*atomic.Int32{"/call": &p.calls, "/pay": &p.paid, "/check": &p.checks, "/started": &p.began, "/stopped": &p.quit}[r.URL.Path].Add(1)
	switch {
	case r.URL.Path == "/check":
		fmt.Fprint(w, p.paid.Load() > 0)
		return
	case r.URL.RawQuery == "late":
		<-r.Context().Done() // responds once the caller has given up
	case r.URL.RawQuery == "never":
		<-p.Context().Done()
	case r.URL.RawQuery == "held":
		select {
		case <-p.proceed:
		case <-p.Context().Done():
		}
	}
	fmt.Fprint(w, count)
}

func (f fixture) submit(action string, spec api.TaskSpec) *payment {
	p := &payment{fixture: f, proceed: make(chan struct{})}
	bank := httptest.NewServer(p)
	f.Cleanup(bank.Close)
	spec.Action, spec.Target, spec.IdempotencyKey, spec.Input = action, f.target, uniqueName(), json.RawMessage(strconv.Quote(bank.URL))
	spec.RetryPolicy = &api.RetryPolicy{InitialDelaySeconds: 0.01}
	v, err := f.node.Submit(f.Context(), []api.TaskSpec{spec}, "submitter")
	if err != nil || v[0].Error != nil {
		f.Fatal(v, err)
	}
	p.id = v[0].TaskID
	return p
}

func (p *payment) until(what string, done func() bool) {
	p.Helper()
	for end := time.Now().Add(45 * time.Second); !done(); time.Sleep(5 * time.Millisecond) { // poll, because the worker is another process
		if time.Now().After(end) {
			task, err := p.node.Task(p.Context(), p.id, 0)
			p.Fatalf("timed out waiting for %s; task %s is %s: %s (%v)", what, task.Action, task.State, task.LastError, err)
		}
	}
}

func (p *payment) awaitRequest(counter *atomic.Int32) {
	p.Helper()
	p.until("a request at the bank", func() bool { return counter.Load() > 0 })
}

type outcome struct {
	state    string
	attempts int
	paid     int32
	verified bool
}

func (p *payment) expect(want outcome) {
	p.Helper()
	var task api.Task
	p.until(want.state, func() bool {
		task, _ = p.node.Task(p.Context(), p.id, 0)
		return task.State == want.state || task.CompletedAt != nil
	})
	if got := (outcome{task.State, task.Attempts, p.paid.Load(), p.checks.Load() > 0}); got != want {
		p.Errorf("%s: got %+v, want %+v; last error %q", task.Action, got, want, task.LastError)
	}
}

// freezableProxy forwards to the node. Once frozen it keeps connections open but passes nothing.
func (f fixture) freezableProxy() (addr string, frozen *atomic.Bool) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(f.T, err)
	frozen = new(atomic.Bool)
	var copies sync.WaitGroup
	forward := func(to, from net.Conn) {
		defer to.Close()
		for buf := make([]byte, 32<<10); ; {
			n, err := from.Read(buf)
			if frozen.Load() {
				<-f.Context().Done()
				return
			}
			if _, werr := to.Write(buf[:n]); err != nil || werr != nil {
				return
			}
		}
	}
	copies.Go(func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			if out, err := net.Dial("tcp", f.node.APIAddr()); err == nil {
				copies.Go(func() { forward(in, out) })
				copies.Go(func() { forward(out, in) })
			}
		}
	})
	f.Cleanup(func() { _ = l.Close(); copies.Wait() })
	return l.Addr().String(), frozen
}

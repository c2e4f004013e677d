//go:build e2e && !race

package conformance_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// stepTimeout is generous, because dozens of interpreters start at once.
const stepTimeout = 3 * time.Minute

// A call is one run of a handler, or a client. It waits for instructions.
type call struct {
	Kind, ID, Key, Agent, Item, Checkpoint, Handoff, Customer string

	Epoch   uint64
	Context struct { // of a verifier or an undo task
		Verify string
		Epoch  uint64
		Key    string `json:"idempotency_key"`
	}

	process      *process
	values       chan []byte
	instructions chan map[string]any
	blocking     chan struct{} // see block
}

// blockingNotice is what a handler sends before it obeys "hang" or "await_stop".
const blockingNotice = `"!blocking"`

func newCall(p *process) *call {
	return &call{process: p, values: make(chan []byte, 1), instructions: make(chan map[string]any, 1), blocking: make(chan struct{}, 1)}
}

// A process is a running interpreter.
type process struct {
	t      *testing.T
	cmd    *exec.Cmd
	exited chan struct{}
	output string // path
}

func receive[T any](t *testing.T, what string, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(stepTimeout):
		t.Fatalf("timed out waiting for %s", what)
		panic("unreachable")
	}
}

func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(stepTimeout); !done(); {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
		time.Sleep(20 * time.Millisecond) // polls a state that has no notification
	}
}

// start runs an interpreter. Each of its calls is sent to calls.
func (f *fixture) start(role string, calls chan<- *call, env []string) *process {
	p := &process{t: f.T, exited: make(chan struct{}), output: filepath.Join(f.TempDir(), "output")}
	env = slices.Concat(env, f.behindBalancer(env))
	var runs sync.Map
	control := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // an interpreter that was killed needs no response
		v, known := runs.LoadOrStore(r.URL.Path, newCall(p))
		c := v.(*call)
		if string(body) == blockingNotice {
			c.blocking <- struct{}{}
			_, _ = io.WriteString(w, `{"op":""}`)
			return
		}
		if known {
			c.values <- body
		} else if err := json.Unmarshal(body, c); err == nil && c.Kind == "flow" {
			c.send("run", f.programs.run(c.Item))
		} else if err == nil && !f.world.respond(c) && !f.shop.respond(c) {
			calls <- c
		}
		select {
		case instruction := <-c.instructions:
			_ = json.NewEncoder(w).Encode(instruction)
		case <-r.Context().Done():
		}
	}))
	f.Cleanup(control.Close)
	output, err := os.Create(p.output)
	must(f.T, err)
	defer output.Close()
	p.cmd = exec.Command(f.sdk.argv[0], slices.Concat(f.sdk.argv[1:], []string{role, control.URL, f.target})...)
	p.cmd.Env, p.cmd.Stdout, p.cmd.Stderr = slices.Concat([]string{"HOME=" + f.TempDir(), "QUORATE_PATIENCE=180s"}, f.sdk.env, env), output, output
	must(f.T, p.cmd.Start())
	go func() {
		_ = p.cmd.Wait() // scenarios read ProcessState
		close(p.exited)
	}()
	f.Cleanup(func() {
		_ = p.cmd.Process.Kill() // fails if it has exited
		<-p.exited
		if f.Failed() {
			f.Logf("output of the %s:\n%s", role, p.printed())
		}
	})
	return p
}

func (p *process) printed() string {
	b, _ := os.ReadFile(p.output) // start has created it
	return string(b)
}

func (p *process) awaitOutput(text string) {
	p.t.Helper()
	eventually(p.t, "the output "+text, func() bool { return strings.Contains(p.printed(), text) })
}

func (p *process) awaitExit(code int) {
	p.t.Helper()
	receive(p.t, "the process to exit", p.exited)
	if got := p.cmd.ProcessState.ExitCode(); got != code {
		p.t.Fatalf("exit code %d, want %d", got, code)
	}
}

// send gives an instruction without waiting for its value.
func (c *call) send(op string, arg any) { c.instructions <- map[string]any{"op": op, "arg": arg} }

// block gives the instruction "hang" or "await_stop", and waits until the handler has it. An earlier stop signal would
// end an async Python handler while it still waits for the instruction.
func (c *call) block(op string) {
	c.process.t.Helper()
	c.send(op, nil)
	receive(c.process.t, "the "+c.Kind+" to begin "+op, c.blocking)
}

// value returns the value of the last instruction: a string, or JSON text for any other type.
func (c *call) value() (text string) {
	c.process.t.Helper()
	b := receive(c.process.t, "a value from the "+c.Kind, c.values)
	if json.Unmarshal(b, &text) != nil {
		return strings.ReplaceAll(string(b), " ", "")
	}
	return text
}

func (c *call) do(op string, arg any) string {
	c.process.t.Helper()
	c.send(op, arg)
	return c.value()
}

//go:build e2e

package crew

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

func TestMain(m *testing.M) {
	os.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	os.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	os.Setenv("QUORATE_TOKEN", "the runner's secret")
	os.Exit(m.Run())
}

// passes is the test command of the fixture's repository.
const passes = `if grep -r BROKEN . --exclude=.git; then exit 1; fi`

// fixture is a node, a repository with one commit, and a configuration without agents.
type fixture struct {
	*testing.T
	Config
	root string
}

func newFixture(t *testing.T) *fixture {
	t.Parallel()
	return serialFixture(t)
}

func serialFixture(t *testing.T) *fixture {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs git") // a crew cannot run without it
	}
	f := &fixture{T: t, root: t.TempDir()}
	n, err := node.Open(node.Config{DataDir: t.TempDir(), APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
		BootstrapExpect: 1, Shards: 1, Logger: slog.New(slog.DiscardHandler)})
	f.must(err)
	t.Cleanup(func() { _ = n.Close() })
	f.must(n.AwaitReady(t.Context()))
	c, err := client.New(client.Config{URLs: []string{"http://" + n.APIAddr()}})
	f.must(err)
	t.Cleanup(c.Close)
	f.sh(f.root, "git init -q -b main && echo one > shared && echo .env > .gitignore && git add . && git commit -qm first")
	f.Config = Config{Client: c, Backlog: "shop", Dir: t.TempDir(), Test: passes, Into: "night", UnpricedTurn: 1, Out: t.Output()}
	f.Repo, err = repo.Open(t.Context(), f.root, "")
	f.must(err)
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// sh runs a shell line, and may be called from any goroutine.
func (f *fixture) sh(dir, line string) string {
	f.Helper()
	cmd := exec.Command("sh", "-c", line)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "GIT_AUTHOR_NAME=test", "GIT_AUTHOR_EMAIL=test@localhost", "GIT_COMMITTER_NAME=test", "GIT_COMMITTER_EMAIL=test@localhost")
	out, err := cmd.CombinedOutput()
	if err != nil {
		f.Errorf("%s: %v\n%s", line, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (f *fixture) expect(line, want string) {
	f.Helper()
	if got := f.sh(f.root, line); got != want {
		f.Errorf("%s printed %q, want %q", line, got, want)
	}
}

func (f *fixture) add(prompt string, after ...string) string {
	f.Helper()
	spec := backlog.Spec(f.Backlog, prompt, prompt)
	spec.After = after
	v, err := f.Client.Submit(f.Context(), spec)
	f.must(err)
	return v.TaskID
}

// patience is the longest wait for anything in these tests.
const patience = 5 * time.Minute

func (f *fixture) try() error {
	ctx, cancel := context.WithTimeout(f.Context(), patience)
	defer cancel()
	_, err := Run(ctx, f.Config)
	if ctx.Err() != nil {
		f.Error("the run did not end")
	}
	return err
}

func (f *fixture) run() {
	f.Helper()
	if err := f.try(); !errors.Is(err, ErrTasksFailed) {
		f.must(err)
	}
}

// start runs a crew in the background. The returned function interrupts it and waits.
func (f *fixture) start(cfg Config) (stop func()) {
	ctx, cancel := context.WithCancel(f.Context())
	done := make(chan error, 1)
	go func() {
		_, err := Run(ctx, cfg)
		done <- err
	}()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			f.Error(err)
		}
	})
	f.Cleanup(stop)
	return stop
}

func (f *fixture) item(id string) backlog.Item {
	f.Helper()
	t, err := f.Client.Task(f.Context(), id, 0)
	f.must(err)
	return backlog.ItemOf(&t)
}

func (f *fixture) expectItem(id, status, detail string) backlog.Item {
	f.Helper()
	it := f.item(id)
	if it.Status != status || !strings.Contains(it.Detail, detail) {
		f.Fatalf("%s is %s (%q), want %s with %q", it.Title, it.Status, it.Detail, status, detail)
	}
	return it
}

func (f *fixture) await(id, status string) {
	f.Helper()
	for end := time.Now().Add(patience); f.item(id).Status != status; {
		if time.Now().After(end) {
			f.expectItem(id, status, "")
		}
		time.Sleep(50 * time.Millisecond) // a status changes with checkpoints, which have no event
	}
}

// agent is a driver whose turns are a function. It records them.
type agent struct {
	do    func(ctx context.Context, t driver.Turn) driver.Outcome
	mu    sync.Mutex
	turns []driver.Turn
}

func (*agent) Check(context.Context, string, []string) error { return nil }
func (*agent) Permissions(bool) string                       { return "anything" }
func (*agent) Interactive(string) []string                   { return nil }

func (a *agent) Run(ctx context.Context, t driver.Turn) driver.Outcome {
	a.mu.Lock()
	a.turns = append(a.turns, t)
	a.mu.Unlock()
	out := a.do(ctx, t)
	if out.Conversation = t.Conversation; out.Conversation == "" {
		out.Conversation = filepath.Base(t.Dir) + " " + firstLine(t.Prompt)
	}
	return out
}

func (a *agent) seen() []driver.Turn {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.turns[:len(a.turns):len(a.turns)]
}

func (f *fixture) agent(name string, slots int, do func(context.Context, driver.Turn) driver.Outcome) *agent {
	a := &agent{do: do}
	f.Agents = append(f.Agents, Agent{Name: name, Slots: slots, Driver: a, Metered: true})
	return a
}

func finish(message string, usd float64) driver.Outcome {
	return driver.Outcome{Status: driver.Finished, Message: message, Usage: driver.Usage{USD: usd, Known: true}}
}

// obey runs the first line of a new conversation's prompt as a shell line.
func (f *fixture) obey(_ context.Context, t driver.Turn) driver.Outcome {
	if t.Conversation != "" {
		return finish("Nothing more.", 0.25)
	}
	return finish(f.sh(t.Dir, firstLine(t.Prompt)), 0.25)
}

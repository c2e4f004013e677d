//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var (
	fourShards = nodetest.Options{Nodes: 1, Shards: 4, Latency: 2 * time.Millisecond}
	errDown    = errors.New("the carrier is down")
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// events records what handlers have done, or what a worker has logged.
type events struct {
	mu   sync.Mutex
	list []string
}

func (e *events) record(_ context.Context, event string) (string, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.list = append(e.list, event)
	return event, nil
}

func (e *events) Write(p []byte) (int, error) {
	return len(p), nodetest.Err(e.record(context.Background(), string(p)))
}

func (e *events) String() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return strings.Join(e.list, ", ")
}

func (e *events) expect(t *testing.T, want string) {
	t.Helper()
	if got := e.String(); got != want {
		t.Fatalf("got the events %q, want %q", got, want)
	}
}

// program is a strict app whose effects need no approval.
type program struct {
	*durable.App
	c   *nodetest.Cluster
	log events
}

func newProgram(c *nodetest.Cluster) *program {
	p := &program{c: c}
	_, err := c.Admin.PutFleet(c.T().Context(), api.Fleet{FleetID: "default", AutoApprove: []string{"*:*"}})
	must(c.T(), err)
	p.App, err = durable.New(durable.Config{Client: c.Admin, Strict: true, Connection: client.Connection{Logger: slog.New(slog.NewTextHandler(&p.log, nil))}})
	must(c.T(), err)
	return p
}

// job declares the handler of the variable job.
func (p *program) job(handler func(context.Context) (any, error), options ...durable.Option) *durable.Declared[any, any] {
	return durable.Task(p.App, "job:x", func(ctx context.Context, _ any) (any, error) { return handler(ctx) }, options...)
}

// start returns once the worker is about to ask for tasks.
func (p *program) start(version string) (stop func()) {
	ctx, cancel := context.WithCancel(p.c.T().Context())
	polling, stopped := make(chan struct{}), make(chan struct{})
	capacity := sync.OnceValue(func() int {
		close(polling)
		return 100
	})
	p.c.Go(func(context.Context) {
		defer close(stopped)
		if err := p.Run(ctx, durable.RunConfig{Version: version, Drain: -1, Capacity: capacity}); err != nil {
			p.c.T().Errorf("the worker has failed: %v", err)
		}
	})
	select {
	case <-polling:
	case <-stopped:
	}
	return func() {
		cancel()
		<-stopped
	}
}

func awaitTask(c *nodetest.Cluster, id, what string, holds func(api.Task) bool) {
	c.T().Helper()
	c.Eventually(what, func() error {
		if task := c.Task(id); !holds(task) {
			return fmt.Errorf("the task is %s: %s", task.State, task.LastError)
		}
		return nil
	})
}

func awaitSuspension(c *nodetest.Cluster, id string) {
	c.T().Helper()
	awaitTask(c, id, "a suspension", func(task api.Task) bool { return task.Suspended })
}

// awaitMismatch waits until a task waits for other code, with the text in its error.
func awaitMismatch(c *nodetest.Cluster, id, text string) {
	c.T().Helper()
	awaitTask(c, id, "a mismatch", func(task api.Task) bool {
		return task.CompletedAt == nil && strings.Contains(task.LastError, "step_differs") && strings.Contains(task.LastError, text)
	})
}

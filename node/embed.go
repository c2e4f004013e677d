package node

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/inproc/host"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/server/streaming"
)

// embedded tracks the agents that run in this process. It implements [host.Node].
type embedded struct {
	node   *Node
	roster roster
	open   func(ctx context.Context) *streaming.Pipe
	mu     struct {
		sync.Mutex
		closed bool
		pipes  map[*streaming.Pipe]struct{}
	}
	drain          context.Context // when done, agents take no new tasks
	stop           context.CancelFunc
	abort          context.Context // when done, handlers are cancelled
	cancelHandlers context.CancelFunc
	active         sync.WaitGroup
	running        sync.Map // the *host.Worker of each agent ID
}

func newEmbedded(n *Node) *embedded {
	e := &embedded{node: n, open: streaming.Local(n, streaming.Config{Logger: n.cfg.Logger})}
	e.mu.pipes = map[*streaming.Pipe]struct{}{}
	e.drain, e.stop = context.WithCancel(context.Background())
	e.abort, e.cancelHandlers = context.WithCancel(context.Background())
	return e
}

// These timeouts limit how long Close waits for embedded agents. Close first waits for running handlers to
// finish, then cancels them and waits for them to release their tasks.
const (
	embeddedDrain = host.Drain
	embeddedStop  = 4 * time.Second
	embeddedCut   = time.Second // how long Close waits for Work to return after closing its session
)

// Work runs an in-process agent until ctx is done. It follows the same rules as
// [client.Client.Work], but uses no socket and no encoding. It registers the agent and waits for
// the cluster to form. It returns an error if the agent is rejected, another session takes its ID,
// or the node is closed. Its drain defaults to 5 s. If the process dies, the next Open ends the agent's leases.
// Hung handlers never make it return: it logs an error, and shows them in [Node.Agents] and the health checks.
func (n *Node) Work(ctx context.Context, m api.Manifest, h client.Handler) error {
	return n.WorkWith(ctx, client.WorkConfig{Manifest: m, Handler: h})
}

// WorkWith is like Work, with additional options.
func (n *Node) WorkWith(ctx context.Context, cfg client.WorkConfig) error {
	e := n.embedded
	if cfg.Renewer == nil {
		cfg.Renewer = n
	}
	return client.WorkOver(host.With(ctx, e), cfg, func(ctx context.Context) (client.Link, error) {
		p := e.open(ctx)
		if !e.add(p) {
			p.Cut()
			_ = p.CloseResponse()
			return nil, problem.NodeClosed()
		}
		return &embeddedLink{p, e}, nil
	})
}

// Run implements host.Node.
func (e *embedded) Run(ctx context.Context, w host.Worker) error {
	if !e.enter() {
		return problem.NodeClosed()
	}
	defer e.active.Done()
	working, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.drain, cancel)()
	e.roster.awaitExpiry(working, w.AgentID)
	e.running.Store(w.AgentID, &w)
	defer e.running.CompareAndDelete(w.AgentID, &w) // another worker may have taken the ID
	listed := !w.ResumesLeases && e.roster.add(w.AgentID)
	holdsLeases, err := w.Work(working)
	if listed && holdsLeases {
		time.AfterFunc(lostAgentDelay, func() { e.roster.remove(w.AgentID) }) // does nothing after Close
	} else if listed {
		e.roster.remove(w.AgentID)
	}
	if err == nil && ctx.Err() == nil && e.drain.Err() != nil {
		return problem.NodeClosed()
	}
	return err
}

// isRunning reports whether an agent works in this process.
func (e *embedded) isRunning(agent string) bool {
	_, ok := e.running.Load(agent)
	return ok
}

// Aborted implements host.Node.
func (e *embedded) Aborted() <-chan struct{} { return e.abort.Done() }

// Logger implements host.Node.
func (e *embedded) Logger() *slog.Logger { return e.node.cfg.Logger }

// embeddedLink is a pipe that unregisters itself when it is closed.
type embeddedLink struct {
	*streaming.Pipe
	e *embedded
}

// CloseResponse implements client.Link.
func (l *embeddedLink) CloseResponse() error {
	err := l.Pipe.CloseResponse()
	l.e.mu.Lock()
	defer l.e.mu.Unlock()
	delete(l.e.mu.pipes, l.Pipe)
	return err
}

func (e *embedded) enter() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.mu.closed || e.drain.Err() != nil {
		return false
	}
	e.active.Add(1)
	return true
}

func (e *embedded) add(p *streaming.Pipe) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.mu.closed {
		return false
	}
	e.mu.pipes[p] = struct{}{}
	return true
}

var errHandlerStuck = errors.New("an embedded handler did not return after its context was cancelled")

// close drains the agents, then cancels those that are still running.
func (e *embedded) close() error {
	e.mu.Lock()
	e.stop() // under the lock, so that no WorkWith starts afterwards
	e.mu.Unlock()
	idle := make(chan struct{})
	go func() { // exits with the last handler
		e.active.Wait()
		close(idle)
	}()
	if within(idle, embeddedDrain) {
		return nil
	}
	e.cancelHandlers()
	if within(idle, embeddedStop) {
		return nil
	}
	e.mu.Lock()
	e.mu.closed = true
	for p := range e.mu.pipes {
		p.Cut()
	}
	e.mu.Unlock()
	if within(idle, embeddedCut) {
		return nil
	}
	return errHandlerStuck
}

func within(done <-chan struct{}, limit time.Duration) bool {
	t := time.NewTimer(limit)
	defer t.Stop()
	select {
	case <-done:
		return true
	case <-t.C:
		return false
	}
}

package proc

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Node is one node of a cluster. Its addresses and directory persist across restarts. Its fields
// may be changed while it is stopped.
type Node struct {
	ID                string
	API, Peer, Gossip string   // host:port
	Join              []string // gossip addresses given to --join
	Data              string   // data directory
	Cluster           string   // overrides the cluster's name
	Binary            string   // overrides the cluster's executable
	Args              []string // extra arguments for this node's `quorate start`

	cluster *Cluster
	mu      struct {
		sync.Mutex
		proc *Process
	}
}

// URL returns the node's API base URL.
func (n *Node) URL() string {
	if n.cluster.cfg.Secure {
		return "https://" + n.API
	}
	return "http://" + n.API
}

// Log returns the path of the node's log, which is kept across restarts.
func (n *Node) Log() string { return filepath.Join(n.cluster.dir, n.ID+".log") }

// args returns the node's command line.
func (n *Node) args() []string {
	cfg := n.cluster.cfg
	args := []string{
		"start", "--data-dir", n.Data, "--node-id", n.ID,
		"--api", n.API, "--peer", n.Peer, "--gossip", n.Gossip,
		"--join", strings.Join(n.Join, ","),
		"--bootstrap-expect", strconv.Itoa(cfg.Expect), "--cluster", cmp.Or(n.Cluster, cfg.Cluster),
	}
	if cfg.Shards > 0 {
		args = append(args, "--shards", strconv.Itoa(cfg.Shards))
	}
	if cfg.Secure {
		args = append(args, "--cluster-key", n.cluster.keyFile())
	}
	return append(append(args, cfg.Args...), n.Args...)
}

// Start starts the node's process; it does not wait until it is ready.
func (n *Node) Start() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.mu.proc != nil && n.mu.proc.Running() {
		return fmt.Errorf("proc: %s is already running", n.ID)
	}
	p, err := n.cluster.start(cmp.Or(n.Binary, n.cluster.cfg.Binary), n.ID, n.Log(), n.args())
	if err != nil {
		return err
	}
	n.mu.proc = p
	return nil
}

// Process returns the node's latest process, or nil before the first Start.
func (n *Node) Process() *Process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.proc
}

// Running reports whether the node's process is running.
func (n *Node) Running() bool {
	p := n.Process()
	return p != nil && p.Running()
}

// Kill sends SIGKILL and waits for the node to exit.
func (n *Node) Kill() {
	if p := n.Process(); p != nil {
		p.Kill()
	}
}

// Stop sends SIGTERM and waits for the node to drain and exit.
func (n *Node) Stop(ctx context.Context) error {
	p := n.Process()
	if p == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stopWait)
	defer cancel()
	return p.Stop(ctx)
}

// Restart starts a node that is down and waits until it is ready.
func (n *Node) Restart(ctx context.Context) error {
	if err := n.Start(); err != nil {
		return err
	}
	return n.AwaitReady(ctx)
}

// AwaitReady waits up to Config.ReadyWait for /readyz to return 200.
func (n *Node) AwaitReady(ctx context.Context) error {
	return n.await(ctx, "to be ready", func(ctx context.Context) error { return n.get(ctx, "/readyz", nil) })
}

// await calls the function check until it succeeds, the node's process exits or the timeout expires. A
// timeout error includes the last failure.
func (n *Node) await(ctx context.Context, what string, check func(context.Context) error) error {
	p := n.Process()
	if p == nil {
		return fmt.Errorf("proc: waiting for %s %s: it was never started", n.ID, what)
	}
	ctx, cancel := context.WithTimeout(ctx, n.cluster.cfg.ReadyWait)
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	var last error
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil { // prefer a real failure to one caused by the deadline
			last = err
		}
		select {
		case <-p.Done():
			return p.exited()
		case <-ctx.Done():
			return fmt.Errorf("proc: waiting for %s %s: %w (last: %w)%s%s", n.ID, what, ctx.Err(), last, n.cluster.diagnostics(), p.tail())
		case <-tick.C:
		}
	}
}

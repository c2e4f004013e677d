package proc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/authority"
	"github.com/quorate/quorate/node/api/socket"
	"github.com/quorate/quorate/node/client"
)

// Defaults and limits of a [Config].
const (
	DefaultNodes     = 3
	MaxNodes         = 16
	defaultReadyWait = 2 * time.Minute
	defaultShards    = 4
	stopWait         = 90 * time.Second // time for one node to drain after SIGTERM, even on a loaded machine
)

// Config configures a cluster. Zero fields take their defaults.
type Config struct {
	// Binary is the quorate executable. The default is the running executable.
	Binary string
	// Dir holds the nodes' data and logs. The default is a temporary directory, which Close removes
	// unless Keep is set.
	Dir string
	// Nodes is the number of node processes. The default is 3.
	Nodes int
	// Expect is the value of --bootstrap-expect. The default is Nodes.
	Expect int
	// Cluster is the cluster's name. The default is unique to this process, so that nodes of other
	// clusters cannot join through a reused port.
	Cluster string
	// Shards is the number of task shards. The default is 4, so that faults affect several shards
	// on any machine. A negative value uses the nodes' own default.
	Shards int
	// Args are extra arguments for every `quorate start`.
	Args []string
	// Env holds extra NAME=value environment entries. This process's QUORATE_* variables are never
	// inherited.
	Env []string
	// ReadyWait is the timeout for a node to become ready and for the cluster to form. The default
	// is 2 minutes.
	ReadyWait time.Duration
	// Secure gives the cluster a key, which enables TLS and token authentication. See
	// [Cluster.Client].
	Secure bool
	// Keep prevents Close from removing the temporary directory.
	Keep bool
	// Detach lets the child processes outlive this process. Call [Cluster.Release] to leave them running;
	// Close still kills them.
	Detach bool
}

func (c Config) withDefaults() (Config, error) {
	if c.Binary == "" {
		self, err := os.Executable()
		if err != nil {
			return c, fmt.Errorf("proc: %w", err)
		}
		c.Binary = self
	}
	c.Nodes = cmp.Or(c.Nodes, DefaultNodes)
	if c.Nodes < 1 || c.Nodes > MaxNodes {
		return c, fmt.Errorf("proc: %d nodes: want 1 to %d", c.Nodes, MaxNodes)
	}
	c.Expect, c.Cluster = cmp.Or(c.Expect, c.Nodes), cmp.Or(c.Cluster, fmt.Sprintf("quorate-%d", os.Getpid()))
	c.Shards, c.ReadyWait = cmp.Or(c.Shards, defaultShards), cmp.Or(c.ReadyWait, defaultReadyWait)
	return c, nil
}

// Cluster is a set of node processes, plus any others started with Spawn.
type Cluster struct {
	cfg    Config
	dir    string
	ownDir bool
	nodes  []*Node
	jobs   chan func()
	joined sync.WaitGroup

	mu struct {
		sync.Mutex
		procs  []*Process // all processes started so far
		closed bool
	}
}

// New allocates a cluster's directory and ports without starting any process.
func New(cfg Config) (*Cluster, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	c := &Cluster{cfg: cfg, dir: cfg.Dir, jobs: make(chan func())}
	if c.dir == "" {
		c.ownDir = true
		if c.dir, err = os.MkdirTemp("", "quorate-"); err != nil {
			return nil, fmt.Errorf("proc: %w", err)
		}
	}
	var join []string
	for i := 0; i < cfg.Nodes && err == nil; i++ {
		var n *Node
		if n, err = c.Add(fmt.Sprint("n", i+1)); err == nil {
			join = append(join, n.Gossip)
		}
	}
	if err == nil && cfg.Secure {
		err = c.SetKey(node.NewClusterKey())
	}
	if err != nil {
		c.removeDir()
		return nil, err
	}
	for _, n := range c.nodes {
		n.Join = join
	}
	c.joined.Go(c.spawnLoop)
	return c, nil
}

// Add prepares one more node, without starting or admitting it. It must not be
// called concurrently with other methods of the cluster.
func (c *Cluster) Add(id string) (*Node, error) {
	addrs, err := Addrs(3)
	if err != nil {
		return nil, err
	}
	n := &Node{ID: id, cluster: c, API: addrs[0], Peer: addrs[1], Gossip: addrs[2], Data: filepath.Join(c.dir, id)}
	c.nodes = append(c.nodes, n)
	n.Join = c.nodes[0].Join
	return n, nil
}

// Name returns the cluster's name.
func (c *Cluster) Name() string { return c.cfg.Cluster }

// Start starts a cluster and waits until it has formed. On error, it leaves nothing running.
func Start(ctx context.Context, cfg Config) (*Cluster, error) {
	c, err := New(cfg)
	if err != nil {
		return nil, err
	}
	for _, n := range c.nodes {
		if err := n.Start(); err != nil {
			c.Close()
			return nil, err
		}
	}
	if err := c.AwaitFormed(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// spawnLoop starts all child processes from one locked OS thread. Linux sends a child its parent-death
// signal when the thread that started it exits, and Go may end any thread that is not locked.
func (c *Cluster) spawnLoop() {
	runtime.LockOSThread()
	for job := range c.jobs {
		job()
	}
}

// Spawn runs the cluster's binary with args as an extra process, logging to name.log.
func (c *Cluster) Spawn(name string, args ...string) (*Process, error) {
	return c.SpawnBinary(c.cfg.Binary, name, args...)
}

// SpawnBinary is like [Cluster.Spawn] with another executable, such as that of another release.
func (c *Cluster) SpawnBinary(binary, name string, args ...string) (*Process, error) {
	return c.start(binary, name, filepath.Join(c.dir, name+".log"), args)
}

func (c *Cluster) start(binary, name, log string, args []string) (*Process, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return nil, fmt.Errorf("proc: start %s: cluster is closed", name)
	}
	cmd := exec.Command(binary, args...)
	inherited := slices.DeleteFunc(os.Environ(), func(e string) bool { return strings.HasPrefix(e, "QUORATE_") })
	cmd.Env = slices.Concat(inherited, []string{"XDG_STATE_HOME=" + c.dir}, c.cfg.Env) // for the saved outcomes of `agent run`
	var p *Process
	var err error
	done := make(chan struct{})
	c.jobs <- func() {
		p, err = spawn(name, log, cmd, c.cfg.Detach)
		close(done)
	}
	<-done
	if err != nil {
		return nil, err
	}
	c.mu.procs = append(c.mu.procs, p)
	return p, nil
}

// Dir returns the directory that holds the nodes' data and logs.
func (c *Cluster) Dir() string { return c.dir }

// Binary returns the path of the quorate executable.
func (c *Cluster) Binary() string { return c.cfg.Binary }

// Nodes returns all nodes, running or not.
func (c *Cluster) Nodes() []*Node { return c.nodes }

// Node returns the node with the given ID, or nil.
func (c *Cluster) Node(id string) *Node {
	for _, n := range c.nodes {
		if n.ID == id {
			return n
		}
	}
	return nil
}

// URLs returns the API base URLs of all nodes.
func (c *Cluster) URLs() []string {
	var urls []string
	for _, n := range c.nodes {
		urls = append(urls, n.URL())
	}
	return urls
}

// Processes returns the running processes, including those started with Spawn.
func (c *Cluster) Processes() []*Process {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.mu.procs), func(p *Process) bool { return !p.Running() })
}

// Stop sends SIGTERM to all processes concurrently and waits for them. It returns the joined errors
// of those that did not exit cleanly.
func (c *Cluster) Stop(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stopWait)
	defer cancel()
	procs := c.Processes()
	errs := make([]error, len(procs))
	var wg sync.WaitGroup
	for i, p := range procs {
		wg.Go(func() { errs[i] = p.Stop(ctx) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Close kills any remaining processes and removes the temporary directory, unless Config.Keep is
// set. It is idempotent.
func (c *Cluster) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return
	}
	c.mu.closed = true
	for _, p := range c.mu.procs {
		p.Kill()
	}
	close(c.jobs)
	c.joined.Wait()
	c.failTestAfterPanic()
	c.removeDir()
}

// Release leaves the processes running and their directory in place. It does nothing unless
// Config.Detach is set.
func (c *Cluster) Release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed || !c.cfg.Detach {
		return
	}
	c.mu.closed = true
	close(c.jobs)
	c.joined.Wait()
}

func (c *Cluster) removeDir() {
	if c.ownDir && !c.cfg.Keep {
		_ = os.RemoveAll(c.dir) // best effort
	}
}

// keyFile returns the path of the cluster key file.
func (c *Cluster) keyFile() string { return filepath.Join(c.dir, "cluster.key") }

// SetKey sets the cluster key that nodes are started with from now on.
func (c *Cluster) SetKey(key []byte) error { return os.WriteFile(c.keyFile(), key, 0o600) }

// socket returns the path of the node's admin socket, which needs no token.
func (n *Node) socket() string { return filepath.Join(n.Data, "admin.sock") }

// Prober returns an HTTP client and base URL for status checks, independent of the workload's
// connections.
func (n *Node) Prober() (c *http.Client, base string) {
	if !n.cluster.cfg.Secure {
		return probes, n.URL()
	}
	return &http.Client{Timeout: probeTimeout, Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return socket.Dial(ctx, n.socket()) }}}, "http://localhost"
}

// Client returns a client configuration for the cluster. On a secure cluster, it creates a token
// with the given name and roles.
func (c *Cluster) Client(ctx context.Context, name string, roles ...string) (client.Config, error) {
	cfg := client.Config{URLs: c.URLs(), Actor: name}
	if !c.cfg.Secure {
		return cfg, nil
	}
	admin, err := client.New(client.Config{URLs: []string{"unix:" + c.nodes[0].socket()}})
	if err != nil {
		return cfg, fmt.Errorf("proc: %w", err)
	}
	defer admin.Close()
	v, err := admin.Cluster(ctx)
	if err != nil {
		return cfg, fmt.Errorf("proc: %w", err)
	}
	t, err := admin.CreateToken(ctx, api.NewToken{Name: name, Roles: roles})
	if err != nil {
		return cfg, fmt.Errorf("proc: token: %w", err)
	}
	cfg.Token = t.Token
	cfg.TLS, err = authority.Pin(v.Authority)
	return cfg, err
}

// AdminURL returns the client URL of the node's admin socket.
func (n *Node) AdminURL() string { return "unix:" + n.socket() }

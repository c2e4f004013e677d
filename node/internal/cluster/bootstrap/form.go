package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/timing"

	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/files"
)

// Candidate is a node that gossip considers alive.
type Candidate struct {
	RaftID    uint64
	NodeID    string
	PeerAddr  string
	Cluster   string // cluster name; empty means the same as this node's
	ClusterID ID     // zero if the node has no cluster yet
}

// Outcome describes the cluster that a node bootstrapped or joined.
type Outcome struct {
	ClusterID ID
	Shards    uint32
	Voters    []Voter // the founders, with their addresses at bootstrap
	Joined    bool    // this node is a gateway to an existing cluster, not a founder
}

// Config configures a Bootstrapper.
type Config struct {
	FS       files.FS // file system of Dir; default the operating system's
	Dir      string   // data directory with the identity file
	Identity Identity // as returned by Open
	PeerAddr string   // this node's advertised peer address
	Expect   int      // number of founders, at most MaxVoters; 0 = never bootstrap, only join
	Shards   uint32   // shard count that this node proposes as coordinator

	Candidates func() []Candidate // the live nodes; may include this one
	Changed    <-chan struct{}    // signalled when the result of Candidates may have changed; may be nil
	// Silent returns the seeds that have not responded yet; Seeds is the total number of seeds. Bootstrap
	// waits for silent seeds, because they may already belong to a cluster. Silent may be nil.
	Silent func() []string
	Seeds  int
	// Cautious marks a node that may have lost its data. It waits for silent seeds without a timeout, and
	// never starts a bootstrap once it has seen a cluster.
	Cautious bool
	// Call sends req to the node at addr, which handles it in Answer.
	Call func(ctx context.Context, addr string, req []byte) ([]byte, error)

	Logger      *slog.Logger
	Round       time.Duration // retry interval; default 200 ms
	SeedTimeout time.Duration // how long to wait for silent seeds; default 10 s
	Timing      timing.Timing // scales the timeout of requests
}

// callTimeout bounds one request on a LAN; it covers the fsync of a promise on a busy disk.
const callTimeout = 2 * time.Second

// Bootstrapper runs the bootstrap protocol for one node and responds to other nodes' requests. Its
// methods are safe for concurrent use.
type Bootstrapper struct {
	cfg   Config
	moved chan struct{} // capacity 1: a request or response changed the state

	mu struct {
		sync.Mutex
		core   core
		warned map[string]bool // warnings already logged
	}
}

// New validates cfg and returns a Bootstrapper.
func New(cfg Config) (*Bootstrapper, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	if cfg.Round == 0 {
		cfg.Round = 200 * time.Millisecond
	}
	if cfg.SeedTimeout == 0 {
		cfg.SeedTimeout = 10 * time.Second
	}
	var errs []error
	bad := func(cond bool, format string, args ...any) {
		if cond {
			errs = append(errs, fmt.Errorf("form: config: "+format, args...))
		}
	}
	if err := cfg.Identity.validate(); err != nil {
		errs = append(errs, fmt.Errorf("form: config: %w", err))
	}
	bad(cfg.Dir == "", "no data directory")
	bad(cfg.PeerAddr == "", "no peer address")
	bad(cfg.Expect < 0 || cfg.Expect > MaxVoters, "expect %d nodes, want 0 to %d", cfg.Expect, MaxVoters)
	bad(cfg.Shards == 0 && cfg.Expect > 0, "no shards")
	bad(cfg.Candidates == nil || cfg.Call == nil, "Candidates and Call are required")
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	f := &Bootstrapper{cfg: cfg, moved: make(chan struct{}, 1)}
	f.mu.core = core{me: cfg.Identity, addr: cfg.PeerAddr, expect: cfg.Expect, shards: cfg.Shards, draw: drawClusterID, jitter: rand.IntN,
		save: func(id Identity) error { return id.Save(cfg.FS, cfg.Dir) }}
	f.mu.warned = map[string]bool{}
	return f, nil
}

// Run blocks until the node has bootstrapped or joined a cluster, or ctx is done. It also returns
// on a *RefusedError or a disk error. If the node already belongs to a cluster, it returns
// immediately. Call it only once.
func (f *Bootstrapper) Run(ctx context.Context) (Outcome, error) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	began, told := time.Now(), time.Now()
	var existing []string // a node that was seen in a cluster
	for {
		if out, done, err := f.result(); done {
			return out, err
		}
		if ctx.Err() != nil {
			return Outcome{}, fmt.Errorf("form: %s: %w", f.Waiting(), ctx.Err())
		}
		silent := f.silent(time.Since(began)) // first, so that the candidates include every seed that has responded
		all := f.candidates()
		if i := slices.IndexFunc(all, func(v Candidate) bool { return !v.ClusterID.IsZero() }); i >= 0 && f.cfg.Cautious {
			existing = []string{"the existing cluster of " + all[i].NodeID}
		}
		silent = slices.Concat(silent, existing)
		f.mu.Lock()
		requests := f.mu.core.round(all, silent...)
		f.mu.Unlock()
		f.send(ctx, requests)
		if _, done, _ := f.result(); done {
			continue
		}
		if time.Since(told) > logInterval {
			told = time.Now()
			f.cfg.Logger.Info("no cluster yet", "layer", "L5", "waits_for", f.Waiting(), "seeds_without_answer", strings.Join(silent, ","))
		}

		timer.Reset(f.cfg.Round + rand.N(f.cfg.Round/4+1))
		select {
		case <-timer.C:
		case <-f.cfg.Changed:
		case <-f.moved:
		case <-ctx.Done():
		}
	}
}

// logInterval is the interval between log messages while the node has no cluster.
const logInterval = 5 * time.Second

// silent returns the seeds to wait for. The wait normally ends after SeedTimeout. A single-node bootstrap
// that has reached none of its seeds waits indefinitely, because it would otherwise create a separate cluster
// that could never merge with the seeds' cluster.
func (f *Bootstrapper) silent(waited time.Duration) []string {
	if f.cfg.Silent == nil {
		return nil
	}
	list := f.cfg.Silent()
	if !f.cfg.Cautious && waited > f.cfg.SeedTimeout && (f.cfg.Expect > 1 || len(list) < f.cfg.Seeds) {
		return nil
	}
	return list
}

// result reports whether the protocol has finished, and its outcome.
func (f *Bootstrapper) result() (out Outcome, done bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := &f.mu.core
	switch {
	case c.fatal != nil && errors.Is(c.fatal, errDisk):
		return out, true, fmt.Errorf("form: %w", c.fatal)
	case c.me.formed():
		return c.me.outcome(), true, nil
	case c.fatal != nil:
		return out, true, c.fatal
	}
	return out, false, nil
}

// candidates returns the current candidates, and warns once about each that conflicts with this
// node.
func (f *Bootstrapper) candidates() []Candidate {
	all := f.cfg.Candidates()
	f.mu.Lock()
	defer f.mu.Unlock()
	me := &f.mu.core.me
	for _, v := range all {
		if v.Cluster != "" && v.Cluster != me.Cluster {
			f.warnLocked("candidate of another cluster ignored", "node_id", v.NodeID, "peer", v.PeerAddr, "cluster", v.Cluster)
		}
		if v.NodeID == me.NodeID && v.RaftID != me.RaftID {
			f.warnLocked("another node uses this node's ID", "node_id", v.NodeID, "peer", v.PeerAddr)
		}
	}
	return all
}

func (f *Bootstrapper) warnLocked(msg string, attrs ...any) {
	key := fmt.Sprint(msg, attrs)
	if len(f.mu.warned) > 1000 || f.mu.warned[key] {
		return
	}
	f.mu.warned[key] = true
	f.cfg.Logger.Warn(msg, append([]any{"layer", "L5"}, attrs...)...)
}

// send sends requests concurrently, along with any follow-up requests, and waits for all of them.
func (f *Bootstrapper) send(ctx context.Context, requests []request) {
	var wg contain.Group
	for _, r := range requests {
		wg.Go(func() { f.send(ctx, f.exchange(ctx, &r)) })
	}
	wg.Wait()
}

// exchange sends one request, processes the response, and returns any follow-up requests.
func (f *Bootstrapper) exchange(ctx context.Context, r *request) []request {
	ctx, cancel := context.WithTimeout(ctx, f.cfg.Timing.RoundTrip(callTimeout))
	defer cancel()
	b, err := f.cfg.Call(ctx, r.addr, r.msg.encode())
	var m message
	if err == nil {
		m, err = decodeMessage(b)
	}
	if err != nil {
		f.cfg.Logger.Debug("forming request", "layer", "L5", "kind", r.msg.Kind, "peer", r.addr, "error", err)
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if m.Kind == refusedKind {
		f.warnLocked("forming request refused", "kind", r.msg.Kind, "peer", r.addr, "code", m.Code, "reason", m.Text)
	}
	before := f.mu.core.me
	out := f.mu.core.reply(r, &m)
	f.changedLocked(&before)
	return out
}

// changedLocked logs a change of the identity and wakes Run.
func (f *Bootstrapper) changedLocked(before *Identity) {
	me := &f.mu.core.me
	switch {
	case me.formed() && !before.formed():
		f.cfg.Logger.Info("cluster formed", "layer", "L5", "cluster", me.Cluster, "cluster_id", me.ClusterID.String(), "voters", len(me.Voters), "gateway", me.Joined)
	case (me.Promise == nil) == (before.Promise == nil):
		return
	}
	select {
	case f.moved <- struct{}{}:
	default:
	}
}

// Answer handles another node's request. It may be called before, during and after Run. Any promise
// in the response is durable. It returns nil for a malformed request.
func (f *Bootstrapper) Answer(req []byte) []byte {
	m, err := decodeMessage(req)
	if err != nil {
		f.cfg.Logger.Debug("malformed forming request", "layer", "L5", "error", err)
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.mu.core.me
	out := f.mu.core.answer(&m)
	if out.Kind == refusedKind {
		f.warnLocked("refused a forming request", "from", m.FromNode, "kind", m.Kind, "code", out.Code, "reason", out.Text)
	}
	f.changedLocked(&before)
	return out.encode()
}

// Move updates this node's advertised peer address.
func (f *Bootstrapper) Move(peerAddr string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.core.addr = peerAddr
}

// Identity returns a copy of the current identity.
func (f *Bootstrapper) Identity() Identity {
	f.mu.Lock()
	defer f.mu.Unlock()
	id := f.mu.core.me
	id.Voters = slices.Clone(id.Voters)
	return id
}

// Waiting describes what the bootstrap is waiting for, or returns "" once it has finished.
func (f *Bootstrapper) Waiting() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c := &f.mu.core; !c.me.formed() {
		return c.waiting
	}
	return ""
}

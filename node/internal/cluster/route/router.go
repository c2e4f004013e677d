package route

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/peer"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
	"github.com/quorate/quorate/sched"
)

// Router routes commands and reads to the shard that owns the data. Higher-level services
// share its fields.
type Router struct {
	Cfg *Settings
	ID  bootstrap.Identity
	spec.Limits
	Ctx     context.Context // cancelled when the node stops
	Stop    context.CancelFunc
	TasksWG sync.WaitGroup // tracks goroutines started by Background and Loop

	Store    *raftstore.Store
	Peers    *peer.Transport
	Sched    *sched.Scheduler
	Control  *ControlMachine
	Replicas *replicas
	Leaders  *leaders
	Contacts atomic.Pointer[[]lease.NodeRef] // other members, as last reported by the control shard's leader
	Counters *metrics
	DiskUse  diskUse
	Fatal    func(error)

	CursorKey []byte // protects pagination cursors

	// Policy is consulted on a shard's leader before it proposes a command that starts or completes a task.
	Policy Policy

	LeadershipChanged chan struct{} // capacity 1: this node's leaderships changed, or a new peer must learn them
	Backlog           chan struct{} // capacity 1: work is queued that no local worker took
	OutboxReady       chan struct{} // capacity 1: a shard led here may have cross-shard messages to deliver

	stalled   atomic.Pointer[map[uint32]bool] // see SetStalled
	stalledAt atomic.Int64

	Applied     Notifier // signalled after entries are applied
	Draining    atomic.Bool
	CannotPrune atomic.Bool   // disk space is short, and the disk policy prune has nothing more to delete
	CannotTrim  atomic.Bool   // the headroom is short, and no completed task has an input or steps to delete
	Leaving     chan struct{} // closed when draining starts

	clockAhead   int64                     // the clock's offset at the last CheckClock
	caughtUp     atomic.Pointer[time.Time] // see FreshControl
	sandbox      *sandbox                  // nil unless the router was created by Sandbox
	notFull      skippedPeers              // see CallFull
	callTimeouts peer.Timeouts             // of CallTimeout
	handlers     [256]handler
	notices      [256]func(from uint64, body []byte)
	noticeTypes  [256]reflect.Type // types of JSON notifications
}

// New returns a Router without replicas. The caller must set Store and Sched.
func New(cfg *Settings, id bootstrap.Identity, maxPayloadBytes int, peers *peer.Transport, fatal func(error)) *Router {
	n := &Router{Cfg: cfg, ID: id, Limits: spec.Limits{FoundingShards: id.Shards, MaxPayloadBytes: maxPayloadBytes}, Peers: peers, Fatal: fatal,
		Control: newControlMachine(), Leaders: newLeaders(), Replicas: newReplicas(), Counters: newMetrics(cfg.Version),
		LeadershipChanged: make(chan struct{}, 1), Backlog: make(chan struct{}, 1), OutboxReady: make(chan struct{}, 1), Leaving: make(chan struct{})}
	if cfg.Clock != nil {
		n.ToLedger, n.Control.Time.Clock = cfg.Clock.LedgerMillis, cfg.Clock
	}
	key := sha256.Sum256(append([]byte("quorate cursor key v1\x00"), id.ClusterID[:]...))
	if n.CursorKey = key[:]; cfg.Secret != nil { // the cluster ID is public, so prefer the secret
		n.CursorKey = cfg.Secret
	}
	n.Ctx, n.Stop = context.WithCancel(context.Background())
	n.Contacts.Store(&[]lease.NodeRef{})
	n.SetGrowth(control.Growth{})
	n.Control.Watch(control.TableGrowth, func() { n.Control.View(func(c *control.Control) { n.SetGrowth(c.Growth()) }) })
	n.registerHandlers()
	return n
}

// Closing reports whether the node has stopped accepting new work.
func (n *Router) Closing() bool { return n.Draining.Load() || n.Ctx.Err() != nil }

// Loop runs the long-lived function fn in a goroutine and restarts it after a panic. The node waits
// for it on shutdown.
func (n *Router) Loop(fn func()) {
	n.TasksWG.Go(func() { contain.Loop(n.Ctx, n.Cfg.Logger, "background loop", fn) })
}

// Background runs fn once in a goroutine, unless the node is stopping. The node waits for it on
// shutdown.
func (n *Router) Background(fn func()) {
	if n.Ctx.Err() == nil && n.sandbox == nil {
		n.TasksWG.Go(contain.Func(n.Cfg.Logger, "background job", fn))
	}
}

// NowMillis returns this node's monotonic time. See LedgerMillis.
func (n *Router) NowMillis() int64 { return n.Cfg.Now().UnixMilli() }

// Random returns 64 random bits, which distinguish task IDs created in the same millisecond.
func (n *Router) Random() uint64 {
	return rand.Uint64()
}

// AnnounceLeaderships schedules an announcement of this node's leaderships to its peers.
func (n *Router) AnnounceLeaderships() {
	Wake(n.LeadershipChanged)
}

// Ticker blocks until the process's next periodic wake-up ([raftstore.Beat]) and returns a ticker started then.
func (n *Router) Ticker(interval time.Duration) *time.Ticker {
	t := time.NewTimer(raftstore.UntilBeat(time.Now(), n.ID.RaftID))
	defer t.Stop()
	select {
	case <-t.C:
	case <-n.Ctx.Done():
	}
	return time.NewTicker(interval)
}

// Every calls fn at each interval until the node stops. Calls are aligned with [raftstore.Beat],
// starting one interval after the next beat.
func (n *Router) Every(interval time.Duration, fn func()) {
	t := n.Ticker(interval)
	defer t.Stop()
	for {
		select {
		case <-n.Ctx.Done():
			return
		case <-t.C:
			fn()
		}
	}
}

// Propose proposes commands without waiting for the results. Callers must check the state later.
func (n *Router) Propose(shard uint32, cmds []ledger.Command) {
	if n.sandbox != nil {
		n.applyInSandbox(shard, cmds)
		return
	}
	ps := make([]raftstore.Proposal, len(cmds))
	for i, c := range cmds {
		ps[i] = raftstore.Proposal{Command: c.Append(nil), Done: func(raftstore.Result) {}}
	}
	n.Store.Propose(shard, ps)
}

// NodeName returns the node ID for a raft ID, or the raft ID in hex if it is not a member.
func (n *Router) NodeName(id uint64) string {
	if id == 0 {
		return ""
	}
	for _, v := range n.Members() {
		if v.RaftID == id {
			return v.NodeID
		}
	}
	return fmt.Sprintf("%016x", id)
}

// Policy applies the current rules to existing tasks. Its methods read local replicas and never block.
type Policy interface {
	// BeforeLease returns commands to propose before a task is leased, and whether the lease must not happen.
	BeforeLease(id ledger.TaskID, agent string) (cmds []ledger.Command, stop bool, e *api.Error)
	// BeforeTransfer returns an error if a leased task may not pass to another holder.
	BeforeTransfer(id ledger.TaskID) *api.Error
	// LacksGates reports whether a task's result must pass named gates that the ledger does not know of yet.
	LacksGates(id ledger.TaskID) bool
}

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
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/form"
	"github.com/quorate/quorate/node/internal/lease"
	"github.com/quorate/quorate/node/internal/peer"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
	"github.com/quorate/quorate/sched"
)

// Router brings commands and questions to the shard that they are about. The rooms
// above embed it: what it has, all of them share.
type Router struct {
	Cfg *Settings
	ID  form.Identity
	spec.Limits
	Ctx     context.Context // ends when the node's work does
	Stop    context.CancelFunc
	TasksWG sync.WaitGroup // everything started by Background and Loop

	Store    *raftstore.Store
	Peers    *peer.Transport
	Sched    *sched.Scheduler
	Control  *ControlMachine
	Replicas *replicas
	Leaders  *leaders
	Contacts atomic.Pointer[[]lease.NodeRef] // members as told when joining
	Counters *metrics
	DiskUse  diskUse
	Fatal    func(error)

	CursorKey []byte // seals what callers bring back to go on with

	// AskAgain asks the rules once more about a task that they decided before.
	AskAgain func(id ledger.TaskID, agent string) ([]ledger.Command, bool, *api.Error)

	LedChanged chan struct{} // capacity 1: what this node leads changed, or somebody came who does not know it
	Backlog    chan struct{} // capacity 1: queued work no local worker took
	Mail       chan struct{} // capacity 1: a shard led here may have letters to deliver
	Applied    bell          // rung when entries were applied
	Draining   atomic.Bool
	founded    time.Time     // when this node founded its cluster, if this process did
	Leaving    chan struct{} // closed when draining starts

	handlers [256]handler
	notices  [256]func(from uint64, body []byte)
	told     [256]reflect.Type // of notices in JSON
}

// New is a router without replicas: Store, Sched and Control are still to come.
func New(cfg *Settings, id form.Identity, maxPayloadBytes int, peers *peer.Transport, fatal func(error)) *Router {
	n := &Router{Cfg: cfg, ID: id, Limits: spec.Limits{Shards: id.Shards, MaxPayloadBytes: maxPayloadBytes}, Peers: peers, Fatal: fatal,
		Leaders: newLeaders(), Replicas: newReplicas(), Counters: newMetrics(cfg.Version),
		LedChanged: make(chan struct{}, 1), Backlog: make(chan struct{}, 1), Mail: make(chan struct{}, 1), Leaving: make(chan struct{})}
	key := sha256.Sum256(append([]byte("quorate cursor key v1\x00"), id.ClusterID[:]...))
	if n.CursorKey = key[:]; cfg.Secret != nil { // the ID is no secret
		n.CursorKey = cfg.Secret
	}
	n.Ctx, n.Stop = context.WithCancel(context.Background())
	n.Contacts.Store(&[]lease.NodeRef{})
	n.answers()
	return n
}

// Closing says that the node takes no new work.
func (n *Router) Closing() bool { return n.Draining.Load() || n.Ctx.Err() != nil }

// Loop runs fn until the node stops; Background runs it once. The node waits for both
// when it stops. After a panic, Loop calls fn again.
func (n *Router) Loop(fn func()) {
	n.TasksWG.Go(func() { contain.Loop(n.Ctx, n.Cfg.Logger, "background loop", fn) })
}

// Background runs fn once, unless the node stops; see Loop.
func (n *Router) Background(fn func()) {
	if n.Ctx.Err() == nil {
		n.TasksWG.Go(contain.Func(n.Cfg.Logger, "background job", fn))
	}
}

// NowMillis is this node's steady clock; see LedgerMillis.
func (n *Router) NowMillis() int64 { return n.Cfg.Now().UnixMilli() }

// Random is 64 bits that make task IDs of one millisecond differ.
func (n *Router) Random() uint64 {
	return rand.Uint64()
}

// LeadsNews has the other nodes told what this one leads.
func (n *Router) LeadsNews() {
	select {
	case n.LedChanged <- struct{}{}:
	default:
	}
}

// Ticker is time.NewTicker on the process's beat.
func (n *Router) Ticker(interval time.Duration) *time.Ticker {
	t := time.NewTimer(raftstore.UntilBeat(time.Now(), n.ID.RaftID))
	defer t.Stop()
	select {
	case <-t.C:
	case <-n.Ctx.Done():
	}
	return time.NewTicker(interval)
}

// Every calls fn once in each interval until the node stops. The calls are on the process's
// beat, and the first comes one interval after it.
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

// Propose sends commands to the log without waiting. Its callers look again later.
func (n *Router) Propose(shard uint32, cmds []ledger.Command) {
	ps := make([]raftstore.Proposal, len(cmds))
	for i, c := range cmds {
		ps[i] = raftstore.Proposal{Command: c.Append(nil), Done: func(raftstore.Result) {}}
	}
	n.Store.Propose(shard, ps)
}

// StatsTimeout bounds what a slow peer can cost a status.
const StatsTimeout = time.Second

// NodeName is a voter's node ID, or the raft ID if no member has it.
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

// LedgerMillis is now, as the ledger has it; NowMillis is this node's steady
// clock, and good only for what is compared with it.
func (n *Router) LedgerMillis() int64 { return n.Cfg.Clock.Now().UnixMilli() }

// LookAtClock is called every half second or so.
func (n *Router) LookAtClock() {
	news := n.Cfg.Clock.Look()
	n.Cfg.Clock.Tell(n.Cfg.Logger, news)
	if news.Moved {
		n.ClockMoved()
	}
}

// ClockMoved has the desks set their timers anew by the ledger's time.
func (n *Router) ClockMoved() {
	for _, r := range *n.Replicas.Of.Load() {
		r.Desk.RearmAll()
	}
}

// TellClock tells the connected peers what this node's clock shows.
func (n *Router) TellClock() {
	notice := n.Cfg.Clock.Notice()
	for _, v := range n.Others() {
		_ = n.Peers.Notify(v.RaftID, NotifyClock, notice) // told again
	}
}

package route

import (
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/clock"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// ShardTime reports a replica's ledger time to the node's clock. Only the shard's goroutine writes the
// time and the format.
type ShardTime struct {
	Clock  *clock.Clock // nil in a sandbox
	millis atomic.Int64
	steps  atomic.Bool // the shard's format has [ledger.ClockStep]
	// since is the ledger time at which the replica went into service after the last start or suspend. A clock
	// that turns out to be behind has lost its time during that break, so earlier waits were timed correctly.
	since atomic.Int64
}

// resume records that the shard is in service after a break.
func (s *ShardTime) resume() {
	millis := s.millis.Load()
	s.since.Store(max(millis, s.Clock.Timestamp(millis)) + 1)
}

// leaderKnown calls resume for the first leader that the replica learns of.
func (s *ShardTime) leaderKnown() {
	if s.since.Load() == 0 {
		s.resume()
	}
}

// loaded records the time and format of a replica that was loaded from a checkpoint or snapshot.
func (s *ShardTime) loaded(millis int64, format uint8) {
	s.applied(&raftstore.Entry{TimeMillis: millis}, millis, format)
}

// applied records the time and format of a replica after an entry.
func (s *ShardTime) applied(e *raftstore.Entry, millis int64, format uint8) {
	before := max(s.millis.Swap(millis), e.TimeMillis)
	s.steps.Store(format >= ledger.Format3)
	if s.Clock == nil {
		return
	}
	if millis > before {
		s.Clock.RecordStep(before, millis)
	}
	s.Clock.Observe(millis, e.Local)
}

// timeOf returns the time of a shard's local replica, or nil if there is none that can make a clock step.
func (n *Router) timeOf(shard uint32) *ShardTime {
	s := &n.Control.Time
	if shard != spec.ControlShard {
		m := n.TaskShard(shard)
		if m == nil {
			return nil
		}
		s = &m.Time
	}
	if !s.steps.Load() {
		return nil
	}
	return s
}

// Timestamp returns the time for a shard's next log entry. After a forward jump of the clock, it continues
// from the time before the jump until the shard has applied a [ledger.ClockStep].
func (n *Router) Timestamp(shard uint32) int64 {
	if s := n.timeOf(shard); s != nil {
		return n.Cfg.Clock.Timestamp(s.millis.Load())
	}
	return n.LedgerMillis()
}

// LedgerMillis returns the current ledger time. It is not comparable with NowMillis, which is this
// node's monotonic time.
func (n *Router) LedgerMillis() int64 { return n.Cfg.Clock.Now().UnixMilli() }

// CheckClock checks for wall clock changes, and proposes the clock steps that are pending on the shards that
// this node leads. Call it from one goroutine, about every half second and when leadership changes.
func (n *Router) CheckClock() {
	c := n.Cfg.Clock
	news := c.Check()
	c.LogChanges(n.Cfg.Logger, news)
	if news.Woke {
		for _, r := range *n.Replicas.Of.Load() {
			r.Machine.Time.resume()
		}
	}
	if news.Set != 0 || news.Settled {
		n.BroadcastClock()
	}
	if ahead := c.Ahead.Load(); news.Moved || ahead >= n.clockAhead+clock.Tolerance {
		n.ClockMoved()
	}
	n.clockAhead = c.Ahead.Load()
	for shard := range n.LedHere() {
		if s := n.timeOf(shard); s != nil && c.Pending(s.millis.Load()) > 0 {
			n.Propose(shard, []ledger.Command{n.clockStep(shard, s)})
		}
	}
}

// clockStep returns the command that moves a shard to the current ledger time.
func (n *Router) clockStep(shard uint32, s *ShardTime) ledger.Command {
	if shard == spec.ControlShard || n.FormatOf(shard) < ledger.Format4 {
		return &ledger.ClockStep{ToMillis: n.LedgerMillis()}
	}
	s.leaderKnown()
	return &task.ClockStepSince{ToMillis: n.LedgerMillis(), SinceMillis: s.since.Load()}
}

// ClockMoved resets the lease tables' timers after ledger time jumps.
func (n *Router) ClockMoved() {
	for _, r := range *n.Replicas.Of.Load() {
		r.LeaseTable.RearmAll()
	}
}

// BroadcastClock sends this node's clock reading to the connected peers.
func (n *Router) BroadcastClock() {
	for _, notice := range n.Cfg.Clock.Notices() {
		for _, v := range n.Others() {
			_ = n.Peers.Notify(v.RaftID, NotifyClock, notice) // resent periodically
		}
	}
}

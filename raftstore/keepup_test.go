package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// busy configures one entry per command. At thousands of entries per second, a high-latency
// follower always lags.
func busy(c *Config) {
	c.TickInterval, c.ElectionTicks, c.CheckpointInterval = 40*time.Millisecond, 10, 100*time.Millisecond
	c.MaxBatchCommands, c.MaxInflightEntries = 1, 256
}

// transferring extends busy so that commands wait one second (five ticks) for a new leader.
func transferring(c *Config) {
	busy(c)
	c.TickInterval = 200 * time.Millisecond
}

// press proposes to the current leader until stop is closed. The only rejection allowed is a leader
// redirect.
func (w *network) press(stop <-chan struct{}) (wait func() (longest time.Duration)) {
	var longest atomic.Int64
	var all sync.WaitGroup
	for i := range 128 {
		all.Go(func() {
			n := w.leader(0)
			for k := 0; ; k++ {
				select {
				case <-stop:
					return
				default:
				}
				began := time.Now()
				r := n.propose(0, fmt.Sprintf("k%d=%d", i, k))
				var nl *NotLeaderError
				if errors.As(r.Err, &nl) && nl.Leader != 0 {
					n = w.nodes[nl.Leader]
					continue
				}
				if r.Err != nil {
					w.tb.Errorf("refused: %v", r.Err)
					return
				}
				longest.Store(max(longest.Load(), int64(time.Since(began))))
			}
		})
	}
	return func() time.Duration { all.Wait(); return time.Duration(longest.Load()) }
}

func (w *network) lag(id uint64) uint64 {
	st, _ := w.leader(0).store.Load().ShardStatus(0)
	for _, f := range st.Followers {
		if f.RaftID == id {
			return st.LastIndex - min(st.LastIndex, f.Match)
		}
	}
	return 0
}

// TestPromoteUnderLoad promotes a replica to voter and then to leader while latency keeps it a few
// hundred entries behind. A replica that is seconds behind is not promoted.
func TestPromoteUnderLoad(t *testing.T) { inVirtualTime(t, testPromoteUnderLoad) }

func testPromoteUnderLoad(t *testing.T) {
	w := newCluster(t, 3, 1, func(c *Config) {
		transferring(c)
		// A snapshot has no latency in this network, so it would bring the slow replica up to date.
		c.LogRetainEntries = 1 << 20
		c.LogRetainMax = 1 << 20
	})
	w.setLatency(20 * time.Millisecond)
	w.far[4].Store(int64(80 * time.Millisecond))
	w.far[5].Store(int64(3 * time.Second))
	w.must(0, "a=1")
	for _, id := range []uint64{4, 5} {
		n := w.add(id, transferring)
		n.open(t)
		if err := n.store.Load().Create(0, founders); err != nil {
			t.Fatal(err)
		}
	}
	stop := make(chan struct{})
	wait := w.press(stop)
	for _, id := range []uint64{4, 5} {
		if err := w.change(0, Change{AddLearner, id}); err != nil {
			t.Fatal(err)
		}
	}
	w.promote(4, 0)
	t.Logf("promoted while lacking %d entries", w.lag(4))
	eventually(t, "the slow replica responds", func() bool { // before that, its silence alone prevents the promotion
		status, _ := w.leader(0).store.Load().ShardStatus(0)
		return slices.ContainsFunc(status.Followers, func(f FollowerStatus) bool { return f.RaftID == 5 && f.Active })
	})
	for range 20 {
		var refused *ChangeError
		if err := w.change(0, Change{Promote, 5}); !errors.As(err, &refused) {
			t.Errorf("promoted while seconds behind: %v", err)
			break
		}
		time.Sleep(10 * time.Millisecond) // let it fall behind and catch up
	}
	eventually(t, "it leads", func() bool {
		l := w.leader(0)
		if l.id == 4 {
			return true
		}
		if err := l.store.Load().TransferLeader(t.Context(), 0, 4); err != nil {
			t.Log(err)
		}
		return false
	})
	close(stop)
	t.Logf("longest wait of a command %v", wait())
}

// TestSnapshotThenLog checks that the leader keeps the entries after a snapshot until the follower has responded, so
// that log replication follows, and not another snapshot.
func TestSnapshotThenLog(t *testing.T) { inVirtualTime(t, testSnapshotThenLog) }

func testSnapshotThenLog(t *testing.T) {
	w := newCluster(t, 3, 1, shortLog)
	leader := w.leader(0)
	store := leader.store.Load()
	holdResponses := func(held bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.mu.cut[[2]uint64{4, leader.id}] = held
	}
	checkpoint := func(commands int) (index uint64) {
		for i := range commands {
			index = w.must(0, fmt.Sprintf("k%d=1", i)).Index
		}
		if err := store.CheckpointAt(t.Context(), 0, index); err != nil {
			t.Fatal(err)
		}
		return index
	}
	first := checkpoint(100)
	var snapshots atomic.Int64
	lagging := make(chan struct{})
	w.stream = func(to uint64, write func(io.Writer) error, receive func(io.Reader) error) error {
		var snapshot bytes.Buffer
		if err := write(&snapshot); err != nil {
			return err
		}
		if to == 4 && snapshots.Add(1) == 1 { // a lagging founder may need a snapshot too
			holdResponses(true)
			<-lagging
		}
		return receive(&snapshot)
	}
	follower := w.add(4, shortLog)
	follower.open(t)
	if err := follower.store.Load().Create(0, founders); err != nil {
		t.Fatal(err)
	}
	if err := w.change(0, Change{AddLearner, 4}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a snapshot is in transit", func() bool { return snapshots.Load() > 0 })
	checkpoint(100) // the transfer outlasts the log's retention
	close(lagging)
	var received uint64
	eventually(t, "the follower has the snapshot", func() bool {
		status, _ := follower.store.Load().ShardStatus(0)
		received = status.CheckpointIndex
		return received >= first
	})
	checkpoint(10)
	last := checkpoint(10)
	eventually(t, "the leader's status shows the second checkpoint", func() bool {
		status, _ := store.ShardStatus(0)
		return status.CheckpointIndex >= last
	})
	if status, _ := store.ShardStatus(0); status.FirstIndex > received+1 {
		t.Errorf("the leader's log starts at %d, want at most %d, which follows the snapshot", status.FirstIndex, received+1)
	}
	holdResponses(false)
	w.promote(4, 0)
	w.converge(1)
}

// TestLagIsMeasuredInTime checks that a follower keeps up until it has lacked an entry for half an election timeout.
func TestLagIsMeasuredInTime(t *testing.T) {
	g := newScriptGroup(t, 3)
	leader := g.electFirst()
	leader.Tick()
	g.cut["3"] = true
	g.propose(leader, []string{"a"}, false)
	g.deliver(false)
	window := leader.cfg.ElectionTicks / 2
	for ticks := 1; ticks <= window; ticks++ {
		leader.Tick()
		g.deliver(false)
		reason := leader.notCaughtUp(3)
		if want := ticks < window; (reason == "") != want {
			t.Fatalf("after %d ticks: got the objection %q, want caught up = %t", ticks, reason, want)
		}
	}
}

//go:build e2e

package e2etest_test

import (
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/testhook"
	"github.com/quorate/quorate/raftstore"
)

// staleNoticeMachine delivers a peer's outdated leadership notice just after raft names that peer as leader,
// before the replica's status shows it.
type staleNoticeMachine struct {
	raftstore.Machine
	late func(leader uint64)
}

func (m staleNoticeMachine) Follow(leader uint64) {
	m.Machine.Follow(leader)
	if leader != 0 {
		m.late(leader)
	}
}

// A new leader reports no shards until it has applied an entry of its term. A follower must ignore
// such a late report, because raft will not announce the leader again.
func TestReadyDespiteStaleLeaderNotice(t *testing.T) {
	var cluster atomic.Pointer[realtime.Cluster]
	var words atomic.Int64
	wrap := func(m raftstore.Machine) raftstore.Machine {
		return staleNoticeMachine{m, func(leader uint64) {
			c := cluster.Load()
			if c == nil {
				return
			}
			nothing, err := json.Marshal(map[uint32]uint64{})
			if err != nil {
				t.Error(err)
			}
			for _, n := range c.Nodes {
				if k := realtime.CoreOf(n); k != nil && k.ID.RaftID != leader {
					words.Add(1)
					k.Notified(leader, route.NotifyLeads, nothing)
				}
			}
		}}
	}
	c := realtime.Start(t, 3, func(cfg *node.Config) { testhook.Of(cfg).WrapTaskMachine = wrap })
	cluster.Store(c)
	for range 3 {
		transferLeader(c, 1)
	}
	if words.Load() == 0 {
		t.Fatal("no stale notice was delivered")
	}
	for _, n := range c.Nodes {
		if err := n.Ready(); err != nil {
			t.Errorf("%s: %v", n.NodeID(), err)
		}
	}
}

// transferLeader transfers a shard's leadership and waits until all nodes know the new leader.
func transferLeader(c *realtime.Cluster, shard uint32) {
	c.T.Helper()
	var from, to uint64
	c.Eventually("the leadership transfer", func() error {
		for _, n := range c.Nodes {
			k := realtime.CoreOf(n)
			st, _ := k.Store.ShardStatus(shard)
			if st.Ready && st.Leader == k.ID.RaftID && (from == 0 || from == st.Leader) {
				from = st.Leader
				for _, v := range st.Voters {
					if v != from {
						to = v
					}
				}
				if err := k.Store.TransferLeader(c.T.Context(), shard, to); err != nil {
					return err
				}
			}
		}
		for _, n := range c.Nodes {
			if id, _ := realtime.CoreOf(n).Leaders.Of(shard); id == 0 || id == from {
				return errors.New("not all nodes know the new leader")
			}
		}
		return nil
	})
}

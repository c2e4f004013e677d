package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/members"
)

func quickHealth(c *Config) { c.healthyFor = 100 * time.Millisecond }

func memberLogger(t *testing.T) *slog.Logger {
	if os.Getenv("NODE_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, nil))
}

// grow starts a node that tries to join the cluster, whether or not it is admitted.
func (c *testCluster) grow(id string) *Node {
	c.t.Helper()
	cfg := Config{DataDir: filepath.Join(c.dir, id), NodeID: id, Cluster: c.name(), APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
		Shards: 2, Logger: memberLogger(c.t)}
	for _, n := range c.nodes {
		cfg.Join = append(cfg.Join, n.GossipAddr())
	}
	quickHealth(&cfg)
	n, err := Open(cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	c.nodes = append(c.nodes, n)
	return n
}

// admit admits a node, starts it, and waits until it is a member.
func (c *testCluster) admit(id string) *Node {
	c.t.Helper()
	if _, err := c.nodes[0].AddNode(c.t.Context(), id, "", "test"); err != nil {
		c.t.Fatal(err)
	}
	n := c.grow(id)
	c.eventually(id+" is a member", func() error { return c.isState(id, "member") })
	c.eventually(id+" serves", func() error {
		if len(n.Gateway()) > 0 {
			return errors.New("it is a gateway")
		}
		return n.Ready()
	})
	return n
}

func (c *testCluster) info(id string) (api.ClusterNode, error) {
	list, err := c.nodes[0].Nodes(c.t.Context())
	if err != nil {
		return api.ClusterNode{}, err
	}
	for _, x := range list.Nodes {
		if x.NodeID == id {
			return x, nil
		}
	}
	return api.ClusterNode{}, fmt.Errorf("%s is not listed", id)
}

func (c *testCluster) isState(id, state string) error {
	x, err := c.info(id)
	if err == nil && x.State != state {
		err = fmt.Errorf("%s is %s", id, x.State)
	}
	return err
}

// placed returns an error unless every shard's replicas and leader match its placement.
func (c *testCluster) placed() error {
	k := c.nodes[0].core.Load()
	for shard := range k.Shards() {
		p, ok := k.Placement(shard)
		v, err := k.members.ViewShard(shard)
		if err != nil || !ok {
			return fmt.Errorf("shard %d: %v", shard, err)
		}
		want, have := slices.Sorted(slices.Values(p.Voters)), slices.Sorted(slices.Values(v.Voters))
		learners := slices.DeleteFunc(slices.Clone(p.Learners), func(id uint64) bool { return id != k.ID.RaftID && !k.Peers.Up(id) })
		if !slices.Equal(want, have) || len(v.Learners) != len(learners) {
			return fmt.Errorf("shard %d: voters %x learners %x, placed %v", shard, have, v.Learners, &p)
		}
		if v.Leader != p.Voters[0] {
			return fmt.Errorf("shard %d is led by %x, not %x", shard, v.Leader, p.Voters[0])
		}
	}
	return nil
}

// Invalid membership changes are rejected.
func TestNodeRefusals(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, quickHealth)
	n := c.nodes[0]
	ctx := t.Context()
	c.eventually("placement", c.placed)
	for what, x := range map[string]struct {
		do   func() error
		want string
	}{
		"existing ID":     {func() error { _, err := n.AddNode(ctx, "n2", "", ""); return err }, "exists"},
		"no ID":           {func() error { _, err := n.AddNode(ctx, "-", "", ""); return err }, "invalid_node_id"},
		"promote unknown": {func() error { _, err := n.PromoteNode(ctx, "n9", ""); return err }, "not_found"},
		"drain unknown":   {func() error { _, err := n.DrainNode(ctx, "n9", ""); return err }, "not_found"},
		"remove unknown":  {func() error { _, err := n.RemoveNode(ctx, "n9", ""); return err }, "not_found"},
		"drain of three":  {func() error { _, err := n.DrainNode(ctx, "n2", ""); return err }, "too_few_nodes_left"},
		"join unasked": {func() error {
			_, err := n.Join(ctx, api.JoinRequest{ClusterID: n.core.Load().ID.ClusterID.String(), RaftID: "77", NodeID: "n7", PeerAddr: "p"})
			return err
		}, "not_admitted"},
		"join with half an ID": {func() error {
			_, err := n.Join(ctx, api.JoinRequest{ClusterID: n.core.Load().ID.ClusterID.String(), RaftID: "77 and more", NodeID: "n7", PeerAddr: "p"})
			return err
		}, "invalid_join"},
		"join elsewhere": {func() error {
			_, err := n.Join(ctx, api.JoinRequest{ClusterID: "00", RaftID: "77", NodeID: "n7"})
			return err
		}, "invalid_join"},
	} {
		if got := code(x.do()); got != x.want {
			t.Errorf("%s: %s, want %s", what, got, x.want)
		}
	}
	if _, err := n.AddNode(ctx, "n4", "", ""); err != nil {
		t.Fatal(err)
	}
	if _, err := n.PromoteNode(ctx, "n4", ""); code(err) != "bad_state" {
		t.Errorf("promoting a node that has not joined: %v", err)
	}
	if _, err := n.RemoveNode(ctx, "n4", ""); err != nil {
		t.Fatal(err)
	}
	late := c.grow("n4") // runs as a gateway until it is admitted again
	c.eventually("gateway", func() error {
		if len(late.Gateway()) == 0 {
			return errors.New("no gateway")
		}
		return nil
	})
	if _, err := n.AddNode(ctx, "n4", strings.Replace(late.PeerAddr(), "127.0.0.1", "localhost", 1), ""); err != nil { // by host name
		t.Fatal(err)
	}
	c.eventually("it is a member by itself", func() error { return c.isState("n4", "member") })
	c.eventually("placement", c.placed)
	if _, err := n.RemoveNode(ctx, "n4", ""); err != nil {
		t.Fatal(err)
	}
	if _, err := n.RemoveNode(ctx, "n3", ""); err != nil {
		t.Errorf("second concurrent removal: %v", err)
	}
	if _, err := n.RemoveNode(ctx, "n2", ""); code(err) != "too_few_nodes_left" {
		t.Errorf("a removal that leaves one: %v", err)
	}
}

// A new node can take over a dead node's addresses, but not its identity.
func TestReplaceDeadNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, quickHealth)
	c.register(c.nodes[0], "a", "x:y")
	id := c.submit(c.nodes[0], api.TaskSpec{Action: "x", Target: "y"})
	c.eventually("placement", c.placed)
	dead := c.nodes[2]
	peer, apiAddr, gossip := dead.PeerAddr(), dead.APIAddr(), dead.GossipAddr()
	c.drop(dead)
	c.eventually("the dead one can be removed", func() error {
		_, err := c.nodes[0].RemoveNode(t.Context(), "n3", "test")
		return err
	})
	c.eventually("it is gone", func() error { return c.isState("n3", "removed") })
	if _, err := c.nodes[0].AddNode(t.Context(), "n3", "", ""); code(err) != "node_removed" {
		t.Fatalf("its ID returns: %v", err)
	}
	if _, err := c.nodes[0].AddNode(t.Context(), "n4", peer, ""); err != nil {
		t.Fatal(err)
	}
	cfg := Config{DataDir: filepath.Join(c.dir, "n4"), NodeID: "n4", Cluster: c.name(), APIAddr: apiAddr, PeerAddr: peer, GossipAddr: gossip,
		Join: []string{c.nodes[0].GossipAddr()}, Shards: 2, Logger: memberLogger(t)}
	quickHealth(&cfg)
	n4 := c.reopen(cfg)
	c.eventually("it is a member", func() error { return c.isState("n4", "member") })
	c.eventually("three replicas again", c.placed)
	c.eventually("it serves", n4.Ready)
	l := c.lease(n4, "a", 5)
	if v := c.settle(n4, "a", l, "complete"); l.TaskID != id || v.Error != nil {
		t.Fatalf("%+v %+v", l, v)
	}
	// The node remains a member after a restart.
	c.drop(n4)
	n4 = c.reopen(cfg)
	c.eventually("it serves again", func() error {
		if len(n4.Gateway()) > 0 {
			return errors.New("it is a gateway")
		}
		return n4.Ready()
	})
	// A node with the removed node's directory is rejected and stops.
	old := cfg
	old.DataDir, old.NodeID, old.APIAddr, old.PeerAddr, old.GossipAddr = filepath.Join(c.dir, "n3"), "n3", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	n3, err := Open(old)
	if err != nil {
		t.Fatal(err)
	}
	defer n3.Close()
	select {
	case err := <-n3.Fatal():
		if !errors.Is(err, members.ErrRetired) {
			t.Fatal(err)
		}
	case <-time.After(3 * time.Minute):
		t.Fatal("a node that was removed while it was away does not stop")
	}
	if got := c.task(c.nodes[1], id); got.State != "completed" {
		t.Fatalf("%+v", got)
	}
}

// No submission fails while leadership is transferred. The test logs the longest wait:
//
//	go test ./node -run TransferRefusesNothing -v
func TestTransferRefusesNothing(t *testing.T) {
	c := startCluster(t, 3, quickHealth)
	c.eventually("placement", c.placed)
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	var mu sync.Mutex
	var longest time.Duration
	count := 0
	for _, n := range c.nodes {
		wg.Go(func() {
			for ctx.Err() == nil {
				began := time.Now()
				vs, err := n.Submit(context.Background(), []api.TaskSpec{{Action: "x", Target: "y"}}, "test")
				took := time.Since(began)
				if err != nil || vs[0].Error != nil {
					t.Errorf("rejected during a leadership transfer: %v %+v", err, vs)
					return
				}
				mu.Lock()
				longest, count = max(longest, took), count+1
				mu.Unlock()
			}
		})
	}
	var handed []time.Duration
	for round := range 9 {
		shard := uint32(round % 3)
		for _, n := range c.nodes {
			k := n.core.Load()
			st, _ := k.Store.ShardStatus(shard)
			if !st.Ready || st.Leader != k.ID.RaftID {
				continue
			}
			began := time.Now()
			c.eventually("transferred", func() error {
				for _, x := range c.nodes {
					kx := x.core.Load()
					if s, _ := kx.Store.ShardStatus(shard); s.Ready && s.Leader == kx.ID.RaftID && kx != k {
						return nil // the balancer may have chosen another node
					}
				}
				st, _ := k.Store.ShardStatus(shard)
				if to := slices.IndexFunc(st.Voters, func(v uint64) bool { return v != k.ID.RaftID && members.CaughtUp(&st, v) }); to >= 0 {
					// Raft abandons a transfer after an election timeout, so retry.
					return cmp.Or(k.Store.TransferLeader(t.Context(), shard, st.Voters[to]), errors.New("not yet"))
				}
				return errors.New("no follower is caught up")
			})
			handed = append(handed, time.Since(began))
			break
		}
	}
	stop()
	wg.Wait()
	slices.Sort(handed)
	if len(handed) < 3 || count == 0 {
		t.Fatalf("%d transfers, %d submissions", len(handed), count)
	}
	t.Logf("%d transfers, time until ready: median %v, longest %v (polled every 10 ms); %d submissions, longest wait %v",
		len(handed), handed[len(handed)/2], handed[len(handed)-1], count, longest)
}

// A removed node is rejected at the handshake, and the log names the layer and the peer.
func TestRemovedNodeIsRejected(t *testing.T) {
	t.Parallel()
	var log syncBuffer
	c := startCluster(t, 3, func(cfg *Config) {
		quickHealth(cfg)
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	})
	c.eventually("placement", c.placed)
	gone := c.nodes[2]
	dir := gone.cfg
	c.drop(gone)
	c.eventually("removal", func() error { _, err := c.nodes[0].RemoveNode(t.Context(), "n3", "test"); return err })
	c.eventually("gone", func() error { return c.isState("n3", "removed") })
	c.eventually("every replica knows", func() error {
		for _, n := range c.nodes {
			if !n.core.Load().IsRemoved(gone.id.RaftID) {
				return fmt.Errorf("%s does not know of the removal", n.NodeID())
			}
		}
		return nil
	})
	before := c.nodes[0].core.Load().Members()
	dir.Join = []string{c.nodes[0].GossipAddr()}
	dir.Logger = slog.New(slog.DiscardHandler)
	back, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer back.Close()
	for _, n := range c.nodes {
		if err := n.admit(back.id.RaftID, "n3"); err == nil || !strings.Contains(err.Error(), "was removed from the cluster and cannot rejoin") {
			t.Errorf("%s admits the removed node: %v", n.NodeID(), err)
		}
		if err := n.admit(back.id.RaftID+1, "n3"); err == nil {
			t.Errorf("%s admits another node with its ID", n.NodeID())
		}
		if back.id.RaftID > n.id.RaftID {
			continue // only the node with the smaller ID dials, and the members no longer do
		}
		c.eventually("its handshake is refused", func() error {
			text := log.String()
			for _, want := range []string{"peer connection refused", "layer=L5", "node_id=n3", "was removed from the cluster and cannot rejoin"} {
				if !strings.Contains(text, want) {
					return fmt.Errorf("no %q in the log", want)
				}
			}
			return nil
		})
	}
	if got := c.nodes[0].core.Load().Members(); !slices.Equal(got, before) {
		t.Fatalf("nodes %v, before %v", got, before)
	}
	if c.nodes[0].peers.Up(back.id.RaftID) || c.nodes[1].peers.Up(back.id.RaftID) {
		t.Fatal("a removed node has a connection")
	}
}

// syncBuffer is a buffer that is safe for concurrent use.
type syncBuffer struct {
	mu sync.Mutex
	b  strings.Builder
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

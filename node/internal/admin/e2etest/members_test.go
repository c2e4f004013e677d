//go:build e2e

package e2etest_test

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// Invalid membership changes are rejected.
func TestNodeRefusals(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 3, realtime.QuickHealth)
	n := c.Nodes[0]
	ctx := t.Context()
	c.Eventually("placement", c.Placed)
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
			_, err := n.Join(ctx, api.JoinRequest{ClusterID: realtime.CoreOf(n).ID.ClusterID.String(), RaftID: "77", NodeID: "n7", PeerAddr: "p"})
			return err
		}, "not_admitted"},
		"join with half an ID": {func() error {
			_, err := n.Join(ctx, api.JoinRequest{ClusterID: realtime.CoreOf(n).ID.ClusterID.String(), RaftID: "77 and more", NodeID: "n7", PeerAddr: "p"})
			return err
		}, "invalid_join"},
		"join elsewhere": {func() error {
			_, err := n.Join(ctx, api.JoinRequest{ClusterID: "00", RaftID: "77", NodeID: "n7"})
			return err
		}, "invalid_join"},
	} {
		if got := realtime.Code(x.do()); got != x.want {
			t.Errorf("%s: %s, want %s", what, got, x.want)
		}
	}
	if _, err := n.AddNode(ctx, "n4", "", ""); err != nil {
		t.Fatal(err)
	}
	if _, err := n.PromoteNode(ctx, "n4", ""); realtime.Code(err) != "bad_state" {
		t.Errorf("promoting a node that has not joined: %v", err)
	}
	if _, err := n.RemoveNode(ctx, "n4", ""); err != nil {
		t.Fatal(err)
	}
	late := c.Grow("n4") // runs as a gateway until it is admitted again
	c.Eventually("gateway", func() error {
		if len(late.Gateway()) == 0 {
			return errors.New("no gateway")
		}
		return nil
	})
	if _, err := n.AddNode(ctx, "n4", strings.Replace(late.PeerAddr(), "127.0.0.1", "localhost", 1), ""); err != nil { // by host name
		t.Fatal(err)
	}
	c.Eventually("it is a member by itself", func() error { return c.IsState("n4", "member") })
	c.Eventually("placement", c.Placed)
	if _, err := n.RemoveNode(ctx, "n4", ""); err != nil {
		t.Fatal(err)
	}
	if _, err := n.RemoveNode(ctx, "n3", ""); err != nil {
		t.Errorf("second concurrent removal: %v", err)
	}
	if _, err := n.RemoveNode(ctx, "n2", ""); realtime.Code(err) != "too_few_nodes_left" {
		t.Errorf("a removal that leaves one: %v", err)
	}
}

// A new node can take over a dead node's addresses, but not its identity.
func TestReplaceDeadNode(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 3, realtime.QuickHealth)
	c.Register(c.Nodes[0], "a", "x:y")
	id := c.Submit(c.Nodes[0], api.TaskSpec{Action: "x", Target: "y"})
	c.Eventually("placement", c.Placed)
	dead := c.Nodes[2]
	peer, apiAddr, gossip := dead.PeerAddr(), dead.APIAddr(), dead.GossipAddr()
	c.Drop(dead)
	c.Eventually("the dead one can be removed", func() error {
		_, err := c.Nodes[0].RemoveNode(t.Context(), "n3", "test")
		return err
	})
	c.Eventually("it is gone", func() error { return c.IsState("n3", "removed") })
	if _, err := c.Nodes[0].AddNode(t.Context(), "n3", "", ""); realtime.Code(err) != "node_removed" {
		t.Fatalf("its ID returns: %v", err)
	}
	if _, err := c.Nodes[0].AddNode(t.Context(), "n4", peer, ""); err != nil {
		t.Fatal(err)
	}
	cfg := node.Config{DataDir: filepath.Join(c.Dir, "n4"), NodeID: "n4", Cluster: c.Name(), APIAddr: apiAddr, PeerAddr: peer, GossipAddr: gossip,
		Join: []string{c.Nodes[0].GossipAddr()}, Shards: 2, Logger: realtime.MemberLogger(t)}
	realtime.QuickHealth(&cfg)
	n4 := c.Reopen(cfg)
	c.Eventually("it is a member", func() error { return c.IsState("n4", "member") })
	c.Eventually("three replicas again", c.Placed)
	c.Eventually("it serves", n4.Ready)
	l := c.Lease(n4, "a", 5)
	if v := c.Settle(n4, "a", l, "complete"); l.TaskID != id || v.Error != nil {
		t.Fatalf("%+v %+v", l, v)
	}
	// The node remains a member after a restart.
	c.Drop(n4)
	n4 = c.Reopen(cfg)
	c.Eventually("it serves again", func() error {
		if len(n4.Gateway()) > 0 {
			return errors.New("it is a gateway")
		}
		return n4.Ready()
	})
	// A node with the removed node's directory is rejected and stops.
	old := cfg
	old.DataDir, old.NodeID, old.APIAddr, old.PeerAddr, old.GossipAddr = filepath.Join(c.Dir, "n3"), "n3", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	n3, err := node.Open(old)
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
	if got := c.Task(c.Nodes[1], id); got.State != "completed" {
		t.Fatalf("%+v", got)
	}
}

// No submission fails while leadership is transferred. The test logs the longest wait:
//
//	go test -tags e2e ./node/internal/admin/e2etest -run TransferRefusesNothing -v
func TestTransferRefusesNothing(t *testing.T) {
	c := realtime.Start(t, 3, realtime.QuickHealth)
	c.Eventually("placement", c.Placed)
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	var mu sync.Mutex
	var longest time.Duration
	count := 0
	for _, n := range c.Nodes {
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
		for _, n := range c.Nodes {
			k := realtime.CoreOf(n)
			st, _ := k.Store.ShardStatus(shard)
			if !st.Ready || st.Leader != k.ID.RaftID {
				continue
			}
			began := time.Now()
			c.Eventually("transferred", func() error {
				for _, x := range c.Nodes {
					kx := realtime.CoreOf(x)
					if s, _ := kx.Store.ShardStatus(shard); s.Ready && s.Leader == kx.ID.RaftID && kx.Router != k.Router {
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

func TestAddNodeRejectsWildcardAddress(t *testing.T) {
	if _, err := new(members.Members).AddNode(t.Context(), api.AddNode{NodeID: "n9", PeerAddr: "0.0.0.0:7701"}); realtime.Code(err) != "invalid_address" {
		t.Error(err)
	}
}

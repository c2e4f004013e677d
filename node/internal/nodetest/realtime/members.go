package realtime

import (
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

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/testhook"
)

func QuickHealth(c *node.Config) { testhook.Of(c).HealthyFor = 100 * time.Millisecond }

func MemberLogger(t *testing.T) *slog.Logger {
	if os.Getenv("NODE_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, nil))
}

// Grow starts a node that tries to join the cluster, whether or not it is admitted.
func (c *Cluster) Grow(id string) *node.Node {
	c.T.Helper()
	cfg := node.Config{DataDir: filepath.Join(c.Dir, id), NodeID: id, Cluster: c.Name(), APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
		Shards: 2, Logger: MemberLogger(c.T)}
	for _, n := range c.Nodes {
		cfg.Join = append(cfg.Join, n.GossipAddr())
	}
	QuickHealth(&cfg)
	n, err := node.Open(cfg)
	if err != nil {
		c.T.Fatal(err)
	}
	c.Nodes = append(c.Nodes, n)
	return n
}

// Admit admits a node, starts it, and waits until it is a member.
func (c *Cluster) Admit(id string) *node.Node {
	c.T.Helper()
	if _, err := c.Nodes[0].AddNode(c.T.Context(), id, "", "test"); err != nil {
		c.T.Fatal(err)
	}
	n := c.Grow(id)
	c.Eventually(id+" is a member", func() error { return c.IsState(id, "member") })
	c.Eventually(id+" serves", func() error {
		if len(n.Gateway()) > 0 {
			return errors.New("it is a gateway")
		}
		return n.Ready()
	})
	return n
}

func (c *Cluster) Info(id string) (api.ClusterNode, error) {
	list, err := c.Nodes[0].Nodes(c.T.Context())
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

func (c *Cluster) IsState(id, state string) error {
	x, err := c.Info(id)
	if err == nil && x.State != state {
		err = fmt.Errorf("%s is %s", id, x.State)
	}
	return err
}

// Placed returns an error unless every shard's replicas and leader match its placement.
func (c *Cluster) Placed() error {
	k := CoreOf(c.Nodes[0])
	for shard := range k.Shards() {
		p, ok := k.Placement(shard)
		v, err := k.Members.ViewShard(shard)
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

// SyncBuffer is a buffer that is safe for concurrent use.
type SyncBuffer struct {
	mu sync.Mutex
	b  strings.Builder
}

func (s *SyncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *SyncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

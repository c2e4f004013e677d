//go:build e2e

package node_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// The tests of this file are not parallel, because they check all goroutines of the process.

// closeRounds is the number of moments at which each kind of start is interrupted.
const closeRounds = 12

// closeMoment returns a seeded delay. The rounds divide the duration of a start among them, and the first has no delay.
func closeMoment(round int, start time.Duration) time.Duration {
	if round == 0 {
		return 0
	}
	random := rand.New(rand.NewPCG(1, uint64(round)))
	share := (float64(round) - random.Float64()) / (closeRounds - 1)
	return time.Duration(share * share * float64(start)) // the store opens early
}

func quietConfig(dir string) node.Config {
	return node.Config{DataDir: dir, BootstrapExpect: 1, Logger: slog.New(slog.DiscardHandler),
		APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0"}
}

func mustOpen(t *testing.T, cfg node.Config) *node.Node {
	t.Helper()
	n, err := node.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	return n
}

// awaitMember returns once a node serves requests itself, or ctx has ended.
func awaitMember(ctx context.Context, n *node.Node) error {
	for {
		if err := n.AwaitReady(ctx); err != nil || n.Ready() == nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Millisecond): // polls, because no event tells that a gateway has become a member
		}
	}
}

// mustStart opens a node, and returns it with the time that it then took to become a member.
func mustStart(t *testing.T, cfg node.Config) (*node.Node, time.Duration) {
	t.Helper()
	n := mustOpen(t, cfg)
	began := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := awaitMember(ctx, n); err != nil {
		t.Fatalf("the node did not become a member: %v; %v", err, n.Ready())
	}
	return n, time.Since(began)
}

// interruptStart opens a node, waits for it until the moment, and closes it from several goroutines at once.
func interruptStart(t *testing.T, cfg node.Config, moment time.Duration) {
	t.Helper()
	n := mustOpen(t, cfg)
	ctx, cancel := context.WithTimeout(t.Context(), moment)
	defer cancel()
	if err := awaitMember(ctx, n); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("before Close at %v: %v", moment, err)
	}
	var closers sync.WaitGroup
	for range 3 {
		closers.Go(func() {
			if err := n.Close(); err != nil {
				t.Errorf("Close at %v: %v", moment, err)
			}
		})
	}
	closers.Wait()
}

func TestCloseDuringFirstStart(t *testing.T) {
	for name, config := range map[string]func(string) node.Config{
		"sockets": quietConfig,
		"NoListen": func(dir string) node.Config {
			return node.Config{DataDir: dir, NoListen: true, Logger: slog.New(slog.DiscardHandler)}
		},
	} {
		n, start := mustStart(t, config(t.TempDir()))
		n.Close()
		for round := range closeRounds {
			t.Run(fmt.Sprint(name, "/", round), func(t *testing.T) {
				before := goleak.IgnoreCurrent()
				cfg := config(t.TempDir())
				interruptStart(t, cfg, closeMoment(round, start))
				goleak.VerifyNone(t, before)
				mustStart(t, cfg)
			})
		}
	}
}

// startSeed returns a new cluster's only node, and the configuration of a node that it admits.
func startSeed(t *testing.T, rejoin bool) (*node.Node, node.Config) {
	t.Helper()
	first, second := quietConfig(t.TempDir()), quietConfig(t.TempDir())
	first.ClusterKey = node.NewClusterKey()
	first.Shards = 1
	seed, _ := mustStart(t, first)
	if _, err := seed.AddNode(t.Context(), "second", "", "test"); err != nil {
		t.Fatal(err)
	}
	second.NodeID = "second"
	second.BootstrapExpect = 3 // it must not form a cluster of its own
	second.Shards = first.Shards
	second.ClusterKey = first.ClusterKey
	second.Join = []string{seed.GossipAddr()}
	second.Rejoin = rejoin
	return seed, second
}

// The rounds run at once, because each mostly waits for timers. Every second one sets Rejoin.
func TestCloseDuringJoin(t *testing.T) {
	before := goleak.IgnoreCurrent()
	var start time.Duration
	t.Run("uninterrupted", func(t *testing.T) {
		_, cfg := startSeed(t, false)
		_, start = mustStart(t, cfg)
		t.Logf("a join takes %v", start)
	})
	var rounds sync.WaitGroup
	for round := range closeRounds {
		rounds.Go(func() {
			t.Run(fmt.Sprint(round), func(t *testing.T) {
				_, cfg := startSeed(t, round%2 == 1)
				interruptStart(t, cfg, closeMoment(round, start))
				mustStart(t, cfg)
			})
		})
	}
	rounds.Wait()
	goleak.VerifyNone(t, before)
}

// An Open that fails at the gossip address has already opened the store.
func TestFailedOpenLeavesNothing(t *testing.T) {
	other, _ := mustStart(t, quietConfig(t.TempDir()))
	dir := t.TempDir()
	n, _ := mustStart(t, quietConfig(dir))
	n.Close()
	for name, change := range map[string]func(*node.Config){
		"API address":    func(c *node.Config) { c.APIAddr = other.APIAddr() },
		"certificate":    func(c *node.Config) { c.TLSCert, c.TLSKey = filepath.Join(dir, "absent"), os.DevNull },
		"peer address":   func(c *node.Config) { c.PeerAddr = other.PeerAddr() },
		"gossip address": func(c *node.Config) { c.GossipAddr = other.GossipAddr() },
	} {
		t.Run(name, func(t *testing.T) {
			before := goleak.IgnoreCurrent()
			cfg := quietConfig(dir)
			change(&cfg)
			if n, err := node.Open(cfg); err == nil {
				n.Close()
				t.Fatal("Open succeeded; want an error")
			}
			goleak.VerifyNone(t, before)
			mustStart(t, quietConfig(dir))
		})
	}
}

func TestClosedNodeReturnsNodeClosed(t *testing.T) {
	ctx := t.Context()
	member, c := openWithClient(t, node.Config{DataDir: t.TempDir(), NoListen: true}, client.Config{})
	id := echoThrough(t, member, c)
	forming := quietConfig(t.TempDir())
	forming.BootstrapExpect = 3
	for state, n := range map[string]*node.Node{"member": member, "forming": mustOpen(t, forming)} {
		n.Close()
		errs := map[string]error{"AwaitReady": n.AwaitReady(ctx)}
		_, errs["Submit"] = n.Submit(ctx, []api.TaskSpec{{Action: "echo", Target: "text"}}, "test")
		_, errs["Declare"] = n.Declare(ctx, []api.ActionRequest{{}}, "test")
		_, errs["Task"] = n.Task(ctx, id, 0)
		_, errs["Tasks"] = n.Tasks(ctx, api.TaskFilter{})
		_, errs["Cancel"] = n.Cancel(ctx, id, "test", "")
		_, errs["Nodes"] = n.Nodes(ctx)
		for method, err := range errs {
			if e, ok := errors.AsType[*api.Error](err); !ok || e.Code != "node_closed" {
				t.Errorf("%s of a closed %s node: %v; want node_closed", method, state, err)
			}
		}
	}
}

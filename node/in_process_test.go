//go:build e2e

package node_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

func openWithClient(t *testing.T, cfg node.Config, cc client.Config) (*node.Node, *client.Client) {
	t.Helper()
	cfg.Logger = slog.New(slog.DiscardHandler)
	if !cfg.NoListen {
		cfg.APIAddr, cfg.PeerAddr, cfg.GossipAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	}
	n, err := node.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	c, err := n.Client(cc)
	if err != nil || n.AwaitReady(t.Context()) != nil {
		t.Fatal("the node is not usable", err)
	}
	return n, c
}

// ownSockets lists this process's sockets on Linux, and none elsewhere.
func ownSockets() (sockets []string) {
	paths, _ := filepath.Glob("/proc/self/fd/*")
	for _, path := range paths {
		if target, _ := os.Readlink(path); strings.HasPrefix(target, "socket:") {
			sockets = append(sockets, target)
		}
	}
	return sockets
}

// echoThrough performs one task with a worker of c, and returns its ID.
func echoThrough(t *testing.T, n *node.Node, c *client.Client) string {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	worked := make(chan error, 1)
	go func() {
		m := api.Manifest{AgentID: "echo", Capabilities: []api.Capability{{Action: "echo", Target: "text"}}}
		worked <- c.Work(ctx, m, func(_ context.Context, task *client.Task) (any, error) { return task.Input, nil })
	}()
	defer func() {
		stop()
		<-worked
	}()
	input := fmt.Appendf(nil, "%q", strings.Repeat("x", 200<<10))
	v, err := n.Submit(ctx, []api.TaskSpec{{Action: "echo", Target: "text", Input: input}}, "test")
	if err != nil {
		t.Fatal(err)
	}
	if task, err := n.Task(ctx, v[0].TaskID, time.Minute); err != nil || len(task.Result) != len(input) {
		t.Fatalf("the task is %s with a result of %d bytes, %v; want its input", task.State, len(task.Result), err)
	}
	return v[0].TaskID
}

func TestNoListenThenSockets(t *testing.T) {
	ctx, before := t.Context(), ownSockets()
	cfg := node.Config{DataDir: t.TempDir(), NoListen: true}
	var id string
	for _, lines := range []bool{false, true} {
		n, c := openWithClient(t, cfg, client.Config{Lines: lines})
		id = echoThrough(t, n, c)
		if d, err := c.Doctor(ctx); err != nil || !d.Healthy {
			t.Errorf("doctor: %+v, %v", d, err)
		}
		opened := slices.DeleteFunc(ownSockets(), func(s string) bool { return slices.Contains(before, s) })
		if addrs := n.APIAddr() + n.PeerAddr() + n.GossipAddr(); len(opened) > 0 || addrs != "" {
			t.Errorf("sockets %v and addresses %q; want none", opened, addrs)
		}
		if _, err := c.AddNode(ctx, "second", ""); !strings.Contains(fmt.Sprint(err), "NoListen") {
			t.Errorf("AddNode: %v; want an error that names NoListen", err)
		}
		n.Close()
		if _, err := c.Doctor(ctx); !strings.Contains(fmt.Sprint(err), "node_closed") {
			t.Errorf("after Close: %v; want node_closed", err)
		}
	}

	first, c := openWithClient(t, node.Config{DataDir: cfg.DataDir}, client.Config{})
	if _, err := c.AddNode(ctx, "second", ""); err != nil {
		t.Fatal(err)
	}
	second, _ := openWithClient(t, node.Config{DataDir: t.TempDir(), NodeID: "second", Join: []string{first.GossipAddr()}}, client.Config{})
	for deadline := time.Now().Add(time.Minute); second.Ready() != nil && time.Now().Before(deadline); {
		time.Sleep(10 * time.Millisecond) // polls, because no event tells that a gateway has become a member
	}
	if task, err := second.Task(ctx, id, 0); err != nil || task.State != "completed" {
		t.Fatalf("on the second node, the task is %q, %v", task.State, err)
	}
	second.Close()
	first.Close()
	if _, err := node.Open(cfg); !strings.Contains(fmt.Sprint(err), "other nodes") {
		t.Errorf("NoListen in a cluster of two: %v", err)
	}
}

func TestNoListenKeepsAuthentication(t *testing.T) {
	n, c := openWithClient(t, node.Config{DataDir: "/data", FS: vfs.NewMem(), NoListen: true, ClusterKey: node.NewClusterKey()}, client.Config{})
	if _, err := c.Doctor(t.Context()); err == nil {
		t.Error("a client without a token was accepted")
	}
	token, err := n.CreateToken(t.Context(), api.NewToken{Name: "app", Roles: []string{api.RoleAdmin}})
	if err != nil {
		t.Fatal(err)
	}
	c, _ = n.Client(client.Config{Token: token.Token})
	echoThrough(t, n, c)
}

func TestNoListenRejectsNetworkSettings(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	_, err := node.Open(node.Config{DataDir: dir, NoListen: true, APIAddr: "127.0.0.1:0", BootstrapExpect: 3})
	if _, missing := os.Stat(dir); missing == nil || !strings.Contains(fmt.Sprint(err), "APIAddr, BootstrapExpect") {
		t.Errorf("Open: %v; want both settings named, and no directory", err)
	}
}

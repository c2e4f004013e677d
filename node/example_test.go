//go:build e2e

package node_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

// dataDir creates a temporary data directory. A real program uses a permanent one.
func dataDir() (dir string, remove func()) {
	dir, err := os.MkdirTemp("", "quorate-example-")
	if err != nil {
		log.Fatal(err)
	}
	return dir, func() { _ = os.RemoveAll(dir) }
}

// This example embeds one node and runs an agent and a task in the same process.
func ExampleOpen() {
	dir, remove := dataDir()
	defer remove()
	cfg := node.Edge()
	cfg.DataDir, cfg.BootstrapExpect = dir, 1
	cfg.APIAddr, cfg.PeerAddr, cfg.GossipAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Logger = slog.New(slog.DiscardHandler)
	n, err := node.Open(cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer n.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	if err := n.AwaitReady(ctx); err != nil {
		log.Fatal(err)
	}

	m := api.Manifest{AgentID: "counter", Capabilities: []api.Capability{{Action: "count", Target: "bytes"}}}
	worked := make(chan error, 1)
	go func() {
		worked <- n.Work(ctx, m, func(_ context.Context, t *client.Task) (any, error) {
			return map[string]int{"bytes": len(t.Input)}, nil
		})
	}()
	v, err := n.Submit(ctx, []api.TaskSpec{{Action: "count", Target: "bytes", Input: json.RawMessage(`"four"`)}}, "me")
	if err != nil {
		log.Fatal(err)
	}
	task, err := n.Task(ctx, v[0].TaskID, time.Minute)
	fmt.Println(task.State, string(task.Result), err)
	stop()
	fmt.Println(<-worked)
	// Output:
	// completed {"bytes":6} <nil>
	// <nil>
}

// This example runs three nodes in one process. A task submitted on one node is performed on
// another.
func ExampleOpen_cluster() {
	dir, remove := dataDir()
	defer remove()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var nodes []*node.Node
	var join []string
	for i := range 3 {
		n, err := node.Open(node.Config{DataDir: filepath.Join(dir, fmt.Sprint(i)), NodeID: fmt.Sprint("node", i), Join: join, Shards: 1,
			APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			log.Fatal(err)
		}
		defer n.Close()
		nodes, join = append(nodes, n), append(join, n.GossipAddr())
	}
	for _, n := range nodes {
		if err := n.AwaitReady(ctx); err != nil {
			log.Fatal(err)
		}
	}

	m := api.Manifest{AgentID: "greeter", Capabilities: []api.Capability{{Action: "greet", Target: "person"}}}
	go nodes[2].Work(ctx, m, func(_ context.Context, t *client.Task) (any, error) {
		var who string
		err := json.Unmarshal(t.Input, &who)
		return "hello " + who, err
	})
	v, err := nodes[0].Submit(ctx, []api.TaskSpec{{Action: "greet", Target: "person", Input: json.RawMessage(`"Ada"`)}}, "me")
	if err != nil {
		log.Fatal(err)
	}
	task, err := nodes[1].Task(ctx, v[0].TaskID, time.Minute)
	fmt.Println(task.State, string(task.Result), err)
	// Output: completed "hello Ada" <nil>
}

// This example runs a durable workflow on a node that opens no socket.
func ExampleNode_Client() {
	dir, remove := dataDir()
	defer remove()
	cfg := node.Edge()
	cfg.DataDir, cfg.NoListen = dir, true
	cfg.Logger = slog.New(slog.DiscardHandler)
	n, err := node.Open(cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer n.Close()
	c, err := n.Client(client.Config{})
	if err != nil {
		log.Fatal(err)
	}
	app, err := durable.New(durable.Config{Client: c})
	if err != nil {
		log.Fatal(err)
	}
	greet := durable.Task(app, "greet:person", func(_ context.Context, name string) (string, error) {
		return "hello " + name, nil
	})

	ctx, stop := context.WithCancel(context.Background())
	worked := make(chan error, 1)
	go func() { worked <- app.Run(ctx, durable.RunConfig{}) }()
	handle, err := greet.Submit(ctx, "Ada")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(handle.Result(ctx))
	stop()
	<-worked
	// Output: hello Ada <nil>
}

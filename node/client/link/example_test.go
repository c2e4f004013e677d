//go:build e2e

package link_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"sync"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
)

var quiet = slog.New(slog.DiscardHandler)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

// open starts a node in a temporary directory. A real program uses a permanent one.
func open(ctx context.Context, cfg node.Config) (c *client.Client, address string, stop func()) {
	cfg.DataDir = must(os.MkdirTemp("", "quorate-example-"))
	cfg.Logger = quiet
	n := must(node.Open(cfg))
	if err := n.AwaitReady(ctx); err != nil {
		log.Fatal(err)
	}
	c = must(n.Client(client.Config{}))
	return c, n.APIAddr(), func() {
		c.Close()
		_ = n.Close()
		_ = os.RemoveAll(cfg.DataDir)
	}
}

// This example links an embedded node, which opens no port, to a hub. One task crosses in each direction.
func ExampleRun() {
	ctx, cancel := context.WithCancel(context.Background())
	hub, hubAddress, closeHub := open(ctx, node.Config{BootstrapExpect: 1, Shards: 1, APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0"})
	defer closeHub()
	site, _, closeSite := open(ctx, node.Config{NoListen: true, Shards: 1})
	defer closeSite()
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()

	// Usually "quorate site add" writes this file, and the site calls link.ReadFile.
	added := must(hub.AddSite(ctx, api.NewSite{Name: "shop-7", Pools: []string{"hq"}}))
	file := link.File{Site: added.Name, Token: added.Token, Addresses: []string{"http://" + hubAddress}}
	running.Go(func() {
		cfg := link.Config{Site: site, File: file, Take: []string{"count:*"}, Send: []string{"store:*"}, Logger: quiet}
		if err := link.Run(ctx, cfg); err != nil {
			log.Fatal(err)
		}
	})

	run := func(from, to *client.Client, task api.TaskSpec, worker api.Manifest, result string) {
		worker.Capabilities = []api.Capability{{Action: task.Action, Target: task.Target}}
		running.Go(func() {
			_ = to.Work(ctx, worker, func(context.Context, *client.Task) (any, error) { return result, nil })
		})
		submitted := must(from.Submit(ctx, task))
		done := must(from.Wait(ctx, submitted.TaskID))
		fmt.Println(done.Action, done.State, string(done.Result))
	}
	run(hub, site, api.TaskSpec{Action: "count", Target: "stock", FleetID: "shop-7"}, api.Manifest{AgentID: "counter"}, "at the site")
	run(site, hub, api.TaskSpec{Action: "store", Target: "sale"}, api.Manifest{AgentID: "accounts", FleetID: "hq", Dedicated: true}, "at the hub")
	// Output:
	// count completed "at the site"
	// store completed "at the hub"
}

// This example tells a program on the device when its link is online.
func ExampleRun_status() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	hub, hubAddress, closeHub := open(ctx, node.Config{BootstrapExpect: 1, Shards: 1, APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0"})
	defer closeHub()
	site, _, closeSite := open(ctx, node.Config{NoListen: true, Shards: 1})
	defer closeSite()
	added := must(hub.AddSite(ctx, api.NewSite{Name: "shop-7"}))
	file := link.File{Site: added.Name, Token: added.Token, Addresses: []string{"http://" + hubAddress}}

	err := link.Run(ctx, link.Config{Site: site, File: file, Send: []string{"store:*"}, Logger: quiet, OnStatus: func(online bool) {
		fmt.Println("online:", online)
		cancel() // ends the example
	}})
	if err != nil {
		fmt.Println(err)
	}
	// Output:
	// online: true
	// online: false
}

package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"log/slog"
	"os"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

func main() {
	log.SetFlags(0)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	err := run(ctx)
	cancel()
	if err != nil {
		log.Fatal(err)
	}
	log.Print("Stopped the node and deleted its data. To build your own program, see docs/operate/tutorial-embedding.md.")
}

func run(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "quorate-example")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	cfg := node.Edge()
	cfg.DataDir = dir
	cfg.NoListen = true
	cfg.Logger = slog.New(slog.DiscardHandler)
	n, err := node.Open(cfg)
	if err != nil {
		return err
	}
	return errors.Join(greet(ctx, n), n.Close())
}

// greet starts a worker in the node's process, and submits one task to it.
func greet(ctx context.Context, n *node.Node) (err error) {
	if err := n.AwaitReady(ctx); err != nil {
		return err
	}
	log.Print("Started a node in this process, with a temporary data directory and no open port.")
	c, err := n.Client(client.Config{})
	if err != nil {
		return err
	}
	defer c.Close()
	app, err := durable.New(durable.Config{Client: c, OutageWait: 10 * time.Minute})
	if err != nil {
		return err
	}
	task := durable.Task(app, "greet:person", func(_ context.Context, name string) (string, error) {
		return "Hello, " + name + "!", nil
	})

	working, stop := context.WithCancel(ctx)
	stopped := make(chan error, 1)
	go func() { stopped <- app.Run(working, durable.RunConfig{}) }()
	defer func() {
		stop()
		err = errors.Join(err, <-stopped)
	}()

	handle, err := task.Submit(ctx, "Ada")
	if err != nil {
		return err
	}
	log.Print(`Started an agent for greet:person, and submitted a task with the input "Ada". The agent returns:`)
	greeting, err := handle.Result(ctx)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(map[string]string{"result": greeting})
}

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/quorate/quorate/bench"
	"github.com/quorate/quorate/bench/internal/harness"
)

var backlogWorkload = Workload{
	Name:    "backlog",
	About:   "a million waiting tasks with keys and random 1 KiB inputs, on one server with default settings",
	Quorate: Contender{Name: "quorate", Note: "half of the tasks are delayed", Run: quorateBacklog},
	Peers:   []Contender{{Name: "nats-default", Note: "JetStream 2.15, file-backed work queue with message IDs and no consumer", Run: natsBacklog}},
}

func backlogValues(c harness.BacklogCost) []Value {
	return []Value{
		{Metric: "added memory", Unit: "MiB", Value: c.AddedMiB, Lower: true},
		{Metric: "peak memory", Unit: "MiB", Value: c.PeakMiB, Lower: true},
		{Metric: "restart to first task", Unit: "ms", Value: 1000 * c.RestartSeconds, Lower: true},
		{Metric: "peak after restart", Unit: "MiB", Value: c.RestartPeakMiB, Lower: true},
	}
}

func quorateBacklog(ctx context.Context, o Options) ([]Value, error) {
	r, err := bench.Backlog(ctx, bench.BacklogConfig{Binary: o.Quorate})
	return backlogValues(r.BacklogCost), err
}

func natsBacklog(ctx context.Context, _ Options) ([]Value, error) {
	addrs, group, err := newProcesses(1)
	if err != nil {
		return nil, err
	}
	defer group.close()
	n := &natsServer{group: group, addr: addrs[0]}
	defer func() { n.conn.Close() }()
	if err := n.start(ctx); err != nil {
		return nil, err
	}
	cost, err := harness.MeasureBacklog(ctx, n, harness.BacklogSettle)
	return backlogValues(cost), err
}

// natsServer implements harness.BacklogServer.
type natsServer struct {
	group  *processes
	addr   string
	conn   *nats.Conn
	js     jetstream.JetStream
	stream jetstream.Stream
}

func (n *natsServer) start(ctx context.Context) error {
	conf := filepath.Join(n.group.dir, "n1.conf")
	if err := os.WriteFile(conf, fmt.Appendf(nil, "listen: %q\njetstream {\n store_dir: %q\n}\n", n.addr, n.group.dir), 0o600); err != nil {
		return err
	}
	if err := n.group.start("n1", "nats-node", conf); err != nil {
		return err
	}
	return harness.Retry(ctx, readyWait, func() (err error) {
		n.conn.Close()
		if n.conn, err = nats.Connect("nats://" + n.addr); err != nil {
			return err
		}
		if n.js, err = jetstream.New(n.conn); err != nil {
			return err
		}
		n.stream, err = n.js.CreateStream(ctx, jetstream.StreamConfig{Name: "backlog", Retention: jetstream.WorkQueuePolicy})
		return err
	})
}

func (n *natsServer) PID() int { return n.group.all[len(n.group.all)-1].Process.Pid }

func (n *natsServer) Fill(ctx context.Context) error {
	return harness.ForEach(ctx, harness.BacklogInFlight, harness.BacklogTasks, func(ctx context.Context, i int) error {
		_, err := n.js.Publish(ctx, "backlog", harness.RandomJSON(harness.BacklogPayloadBytes), jetstream.WithMsgID(fmt.Sprint("task-", i)))
		return err
	})
}

func (n *natsServer) Stop(context.Context) error {
	if err := n.group.all[0].Process.Signal(os.Interrupt); err != nil {
		return err
	}
	return n.group.all[0].Wait()
}

func (n *natsServer) StartAndTake(ctx context.Context) error {
	if err := n.start(ctx); err != nil {
		return err
	}
	_, err := n.stream.GetMsg(ctx, 1)
	return err
}

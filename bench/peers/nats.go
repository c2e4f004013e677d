package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/quorate/quorate/bench"
	"github.com/quorate/quorate/bench/internal/harness"
)

// natsNote describes the NATS configuration, which follows its documentation: asynchronous
// publishing with a limit on pending messages, a shared pull consumer with explicit
// acknowledgements, and double acknowledgement to confirm that a completion is stored.
const natsNote = "JetStream 2.15, three servers, file-backed R3 work queue, durable pull consumer; asynchronous publish (1,024 pending per connection), double acknowledgements (1,024 in flight)"

const (
	natsServers    = 3
	natsPending    = 1024
	natsWorkers    = 2    // per server
	natsPull       = 512  // messages prefetched per worker
	natsAcks       = 1024 // double acknowledgements in flight, across all workers
	natsAckPending = 8192
)

// natsNode runs one NATS server from a configuration file.
func natsNode(args []string) error {
	exitOnEOF()
	if len(args) != 1 {
		return fmt.Errorf("want a configuration file")
	}
	opts, err := server.ProcessConfigFile(args[0])
	if err != nil {
		return err
	}
	s, err := server.NewServer(opts)
	if err != nil {
		return err
	}
	s.ConfigureLogger()
	if err := server.Run(s); err != nil {
		return err
	}
	s.WaitForShutdown()
	return nil
}

func natsLifecycles(ctx context.Context, o Options, sync string) ([]Value, error) {
	urls, group, err := startNATS(sync)
	if err != nil {
		return nil, err
	}
	defer group.close()
	n := &natsQueue{acks: make(chan struct{}, natsAcks)}
	defer n.close()
	for _, u := range urls {
		if err := n.connect(ctx, u); err != nil {
			return nil, err
		}
	}
	return measureQueues(ctx, o, func(run int) (queue, error) { return n, n.newStream(ctx, run) })
}

func startNATS(sync string) (urls []string, _ *processes, err error) {
	addrs, group, err := newProcesses(2 * natsServers)
	if err != nil {
		return nil, nil, err
	}
	var routes []string
	for i := range natsServers {
		routes = append(routes, fmt.Sprintf("%q", "nats://"+addrs[2*i+1]))
	}
	interval := ""
	if sync != "" {
		interval = "sync_interval: " + sync
	}
	for i := range natsServers {
		name := fmt.Sprintf("n%d", i+1)
		conf := filepath.Join(group.dir, name+".conf")
		text := fmt.Sprintf("server_name: %s\nlisten: %q\njetstream {\n store_dir: %q\n %s\n}\ncluster {\n name: bench\n listen: %q\n routes: [%s]\n}\n",
			name, addrs[2*i], filepath.Join(group.dir, name), interval, addrs[2*i+1], strings.Join(routes, ", "))
		if err = os.WriteFile(conf, []byte(text), 0o600); err == nil {
			err = group.start(name, "nats-node", conf)
		}
		if err != nil {
			group.close()
			return nil, nil, err
		}
		urls = append(urls, "nats://"+addrs[2*i])
	}
	return urls, group, nil
}

// natsQueue has two connections to each server: one to publish and one to consume.
type natsQueue struct {
	publishers, workers []*nats.Conn
	stream              string
	acks                chan struct{}
}

// readyWait is the timeout for servers to start and elect a leader.
const readyWait = 60 * time.Second

func (n *natsQueue) connect(ctx context.Context, url string) error {
	return harness.Retry(ctx, readyWait, func() error {
		publisher, err := nats.Connect(url)
		if err != nil {
			return err
		}
		worker, err := nats.Connect(url)
		if err != nil {
			publisher.Close()
			return err
		}
		n.publishers, n.workers = append(n.publishers, publisher), append(n.workers, worker)
		return nil
	})
}

func (n *natsQueue) close() {
	for _, c := range append(n.publishers, n.workers...) {
		c.Close()
	}
}

// newStream creates the stream for a run and deletes the previous one.
func (n *natsQueue) newStream(ctx context.Context, run int) error {
	js, err := jetstream.New(n.publishers[0])
	if err != nil {
		return err
	}
	if n.stream != "" {
		if err := js.DeleteStream(ctx, n.stream); err != nil {
			return err
		}
	}
	n.stream = fmt.Sprintf("TASKS%d", run)
	return harness.Retry(ctx, readyWait, func() error { // until a leader is elected
		s, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: n.stream, Subjects: []string{n.subject()}, Replicas: natsServers,
			Retention: jetstream.WorkQueuePolicy, Storage: jetstream.FileStorage})
		if err == nil {
			_, err = s.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{Durable: "workers", AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: natsAckPending})
		}
		return err
	})
}

func (n *natsQueue) subject() string { return "tasks." + n.stream }

// submit publishes from every connection; the acknowledgements are awaited in order.
func (n *natsQueue) submit(ctx context.Context, m *bench.Meter) error {
	count := len(n.publishers)
	return harness.ForEach(ctx, count, count, func(ctx context.Context, i int) error { return n.publish(ctx, m, n.publishers[i]) })
}

func (n *natsQueue) publish(ctx context.Context, m *bench.Meter, c *nats.Conn) error {
	js, err := jetstream.New(c, jetstream.WithPublishAsyncMaxPending(natsPending))
	if err != nil {
		return err
	}
	type inFlight struct {
		ack jetstream.PubAckFuture
		due time.Duration
	}
	pending := make(chan inFlight, natsPending)
	failed := make(chan error, 1)
	var wg sync.WaitGroup
	wg.Go(func() {
		var one [1]time.Duration
		for a := range pending {
			select {
			case <-a.ack.Ok():
				one[0] = a.due
				m.Submitted(one[:])
			case err := <-a.ack.Err():
				select {
				case failed <- err:
				default:
				}
			}
		}
	})
	defer wg.Wait()
	defer close(pending)
	for {
		seq, due, ok := m.Next(ctx)
		if !ok {
			return nil
		}
		for i, d := range due {
			ack, err := js.PublishAsync(n.subject(), encodeTask(seq+int64(i), d), jetstream.WithStallWait(proposeTimeout))
			if err != nil {
				return fmt.Errorf("publish: %w", err)
			}
			pending <- inFlight{ack, d}
		}
		select {
		case err := <-failed:
			return fmt.Errorf("publish: %w", err)
		default:
		}
	}
}

// work pulls and acknowledges messages until ctx is done.
func (n *natsQueue) work(ctx context.Context, m *bench.Meter) error {
	count := len(n.workers) * natsWorkers
	return harness.ForEach(ctx, count, count, func(ctx context.Context, i int) error { return n.pull(ctx, m, n.workers[i/natsWorkers]) })
}

func (n *natsQueue) pull(ctx context.Context, m *bench.Meter, c *nats.Conn) error {
	js, err := jetstream.New(c)
	if err != nil {
		return err
	}
	consumer, err := js.Consumer(ctx, n.stream, "workers")
	if err != nil {
		return err
	}
	messages, err := consumer.Messages(jetstream.PullMaxMessages(natsPull))
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, messages.Stop)
	defer stop()
	var acks sync.WaitGroup
	defer acks.Wait()
	for {
		msg, err := messages.Next()
		if err != nil {
			return err
		}
		seq, due, err := decodeTask(msg.Data())
		if err != nil {
			return err
		}
		n.acks <- struct{}{}
		acks.Go(func() {
			defer func() { <-n.acks }()
			if err := msg.DoubleAck(ctx); err == nil && m.First(seq) {
				m.Completed([]time.Duration{due})
			}
		})
	}
}

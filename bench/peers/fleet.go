package main

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/quorate/quorate/bench"
	"github.com/quorate/quorate/bench/internal/harness"
)

// A fleetCase is one metric of a workload that uses the load generator of `quorate bench fleet`.
type fleetCase struct {
	metric string
	cfg    bench.FleetConfig
}

var fleetCases = []fleetCase{
	{"4 KiB, prose and code", bench.FleetConfig{Workload: "fleet"}},
	{"64 KiB, prose and code", bench.FleetConfig{Workload: "large"}},
	{"64 KiB, random words", bench.FleetConfig{Workload: "large", Content: bench.ContentWords}},
}

const natsFleetNote = "JetStream 2.15, three servers, file-backed R3 work queue, one durable pull consumer; synchronous publish with a message ID; " +
	"an agent keeps its subscription, pulls one message at a time, and awaits its double acknowledgement while it pulls the next"

var fleetWorkload = Workload{
	Name: "fleet",
	About: "agents with one slot and one connection each, one keyed task per request; " +
		"300 agents and 128 submitters at 4 KiB, 100 agents and 32 submitters at 64 KiB",
	Quorate: Contender{Name: "quorate", Note: "three node processes, through the Go client; submission and completion acknowledged after an fsync on a quorum",
		Run: func(ctx context.Context, o Options) ([]Value, error) {
			return quorateFleets(ctx, o, o.Quorate, fleetCases)
		}},
	Peers: []Contender{
		{Name: "nats-always", Note: natsFleetNote + "; sync_interval: always",
			Run: func(ctx context.Context, o Options) ([]Value, error) { return natsFleets(ctx, o, "always") }},
		{Name: "nats-default", Note: "the same with the default sync_interval (fsync every two minutes)",
			Run: func(ctx context.Context, o Options) ([]Value, error) { return natsFleets(ctx, o, "") }},
		floorContender,
		fleetVariant("four-shards", "Quorate with four task shards instead of one", bench.FleetConfig{Workload: "fleet", Shards: 4}),
		fleetVariant("http", "Quorate through HTTP/JSON instead of the Go client", bench.FleetConfig{Workload: "http"}),
	},
}

// fleetVariant returns Quorate in another configuration as a peer for the first of fleetCases.
func fleetVariant(name, note string, cfg bench.FleetConfig) Contender {
	return Contender{Name: name, Note: note, Run: func(ctx context.Context, o Options) ([]Value, error) {
		return quorateFleets(ctx, o, o.Quorate, []fleetCase{{fleetCases[0].metric, cfg}})
	}}
}

var baselineCases = []fleetCase{
	{"600 agents, 100 ms tasks", bench.FleetConfig{Workload: "working"}},
	{"HTTP/JSON", bench.FleetConfig{Workload: "http"}},
}

// baselineWorkload compares two builds of Quorate.
var baselineWorkload = Workload{
	Name:  "baseline",
	About: "the working and http workloads of quorate bench fleet on two builds, with the same load generator",
	Quorate: Contender{Name: "quorate",
		Run: func(ctx context.Context, o Options) ([]Value, error) {
			return quorateFleets(ctx, o, o.Quorate, baselineCases)
		}},
	Peers: []Contender{{Name: "baseline", Note: "the executable given by -baseline",
		Run: func(ctx context.Context, o Options) ([]Value, error) {
			return quorateFleets(ctx, o, o.Baseline, baselineCases)
		}}},
}

// measureCases measures each case in turn. The function measure returns lifecycles per second.
func measureCases(o Options, cases []fleetCase, measure func(bench.FleetConfig) (float64, error)) (vs []Value, err error) {
	for _, c := range cases {
		if !strings.HasPrefix(c.metric, o.Metric) {
			continue
		}
		c.cfg.Duration, c.cfg.WarmUp = o.Duration, o.WarmUp
		rate, err := measure(c.cfg)
		if err != nil {
			return nil, err
		}
		vs = append(vs, Value{Metric: c.metric, Unit: lifecyclesUnit, Value: rate})
	}
	return vs, nil
}

func quorateFleets(ctx context.Context, o Options, binary string, cases []fleetCase) ([]Value, error) {
	return measureCases(o, cases, func(cfg bench.FleetConfig) (float64, error) {
		cfg.Binary = binary
		r, err := bench.Fleet(ctx, cfg)
		return r.LifecyclesPerSecond, err
	})
}

// natsFleets measures each case on a new cluster, as quorateFleets does.
func natsFleets(ctx context.Context, o Options, syncInterval string) ([]Value, error) {
	return measureCases(o, fleetCases, func(cfg bench.FleetConfig) (float64, error) {
		urls, group, err := startNATS(syncInterval)
		if err != nil {
			return 0, err
		}
		defer group.close()
		f := natsFleet(urls)
		if err := harness.Retry(ctx, readyWait, func() error { return f.createStream(ctx) }); err != nil {
			return 0, err
		}
		r, err := bench.MeasureFleet(ctx, cfg, f)
		return r.PerSecond, err
	})
}

// natsFleet is a JetStream cluster as a [bench.FleetQueue]. It holds the servers' URLs.
type natsFleet []string

const (
	fleetStream   = "TASKS"
	fleetSubject  = "tasks"
	fleetConsumer = "agents"
	fleetPending  = 65_536 // limit on unacknowledged messages and on waiting pulls; never reached
	fleetAcks     = 4      // acknowledgements in flight per agent

	natsCreateTimeout = time.Second // servers without a leader do not respond
)

// dial opens a connection to server i, modulo the number of servers.
func (f natsFleet) dial(i int) (jetstream.JetStream, error) {
	c, err := nats.Connect(f[i%len(f)], nats.Timeout(readyWait))
	if err != nil {
		return nil, err
	}
	return jetstream.New(c)
}

// createStream creates the stream and its consumer. It fails until the servers have elected a leader.
func (f natsFleet) createStream(ctx context.Context) error {
	js, err := f.dial(0)
	if err != nil {
		return err
	}
	defer js.Conn().Close()
	ctx, cancel := context.WithTimeout(ctx, natsCreateTimeout)
	defer cancel()
	s, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: fleetStream, Subjects: []string{fleetSubject}, Replicas: natsServers,
		Retention: jetstream.WorkQueuePolicy, Storage: jetstream.FileStorage})
	if err == nil {
		_, err = s.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{Durable: fleetConsumer, AckPolicy: jetstream.AckExplicitPolicy,
			MaxAckPending: fleetPending, MaxWaiting: fleetPending})
	}
	return err
}

func (f natsFleet) Agent(ctx context.Context, i int, perform func(context.Context, []byte) []byte, completed func([]byte)) error {
	js, err := f.dial(i)
	if err != nil {
		return err
	}
	defer js.Conn().Close()
	var messages jetstream.MessagesContext
	err = harness.Retry(ctx, readyWait, func() error {
		c, err := js.Consumer(ctx, fleetStream, fleetConsumer)
		if err == nil {
			messages, err = c.Messages(jetstream.PullMaxMessages(1))
		}
		return err
	})
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, messages.Stop)()
	var acks sync.WaitGroup
	defer acks.Wait()
	slots := make(chan struct{}, fleetAcks)
	for {
		m, err := messages.Next()
		if errors.Is(err, jetstream.ErrMsgIteratorClosed) && ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		result := perform(ctx, m.Data())
		slots <- struct{}{}
		acks.Go(func() {
			defer func() { <-slots }()
			if m.DoubleAck(ctx) == nil {
				completed(result)
			}
		})
	}
}

func (f natsFleet) Submitter(_ context.Context, i int) (bench.FleetSubmitter, error) {
	js, err := f.dial(i)
	return natsSubmitter{js}, err
}

type natsSubmitter struct{ js jetstream.JetStream }

func (s natsSubmitter) Submit(ctx context.Context, key string, input []byte) error {
	_, err := s.js.Publish(ctx, fleetSubject, input, jetstream.WithMsgID(key))
	return err
}

func (s natsSubmitter) Close() { s.js.Conn().Close() }

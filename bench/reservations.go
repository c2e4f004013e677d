package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
)

// ReservationsConfig configures [Reservations]. Zero fields take their defaults.
type ReservationsConfig struct {
	Binary           string        // quorate executable for the nodes; default is the current one
	Duration, WarmUp time.Duration // default 5 s and 2 s
	Connections      int           // callers, each with one request in flight; default 16, at most 4096
	Batch            int           // reservations per request; default 128, at most 1024
	Repositories     int           // distinct repositories; default 100, at most 10,000
	Profile          string        // optional directory for the nodes' CPU profiles
	JSON             bool
	Out              io.Writer
}

// ReservationsReport holds the results of one run. Each reservation covers one file, is
// acknowledged after a quorum fsync, and is left to expire.
type ReservationsReport struct {
	Connections         int       `json:"connections"`
	Batch               int       `json:"batch"`
	Repositories        int       `json:"repositories"`
	Seconds             float64   `json:"duration_seconds"`
	Held                int64     `json:"held"`
	PerSecond           float64   `json:"reservations_per_second"`
	Latency             Quantiles `json:"sent_to_held"`
	NodesCoreMicros     float64   `json:"nodes_core_us_per_reservation"`
	GeneratorCoreMicros float64   `json:"generator_core_us_per_reservation"`
	Cores               int       `json:"cores"`
	Refused             int64     `json:"refused_or_lost"`
}

// benchTTL is the lifetime of each reservation. At 20,000 per second, 10,000 are held at once,
// which is below ledger.MaxReservations.
const benchTTL = 500 * time.Millisecond

func (c ReservationsConfig) withDefaults() (ReservationsConfig, error) {
	c.Duration, c.WarmUp = cmp.Or(c.Duration, 5*time.Second), cmp.Or(c.WarmUp, 2*time.Second)
	c.Connections, c.Batch, c.Repositories = cmp.Or(c.Connections, 16), cmp.Or(c.Batch, 128), cmp.Or(c.Repositories, 100)
	if c.Out == nil {
		c.Out = io.Discard
	}
	if c.Connections < 1 || c.Connections > maxAgents || c.Batch < 1 || c.Batch > maxBatch || c.Repositories < 1 || c.Repositories > 10_000 {
		return c, fmt.Errorf("bench: reservations: %d connections, batch %d, %d repositories: each must be at least 1, and at most %d, %d and 10000", c.Connections, c.Batch, c.Repositories, maxAgents, maxBatch)
	}
	if c.Duration < 0 || c.Duration > maxDuration || c.WarmUp < 0 || c.WarmUp > maxDuration {
		return c, fmt.Errorf("bench: reservations: duration %v, warm-up %v: want up to %v", c.Duration, c.WarmUp, maxDuration)
	}
	return c, nil
}

// Reservations measures the closed-loop reservation throughput of three node processes.
func Reservations(ctx context.Context, cfg ReservationsConfig) (ReservationsReport, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return ReservationsReport{}, err
	}
	return report(ctx, proc.Config{Binary: cfg.Binary, Shards: -1}, cfg.Profile, cfg.Out, cfg.JSON, func(c *callers) (ReservationsReport, error) {
		return (&reservations{cfg: cfg, callers: c}).run(ctx)
	})
}

// reservations is the state shared by the callers of one run.
type reservations struct {
	*callers
	cfg  ReservationsConfig
	lag  latencies
	last struct {
		sync.Mutex
		err error // most recent rejection
	}
}

func (m *reservations) run(ctx context.Context) (ReservationsReport, error) {
	work, stop := context.WithCancel(ctx)
	defer stop()
	urls := m.cluster.URLs()
	var callers sync.WaitGroup
	for i := range m.cfg.Connections {
		callers.Go(func() { m.caller(work, &plainConn{addr: strings.TrimPrefix(urls[i%len(urls)], "http://")}) })
	}
	got, err := m.measure(ctx, m.cfg.WarmUp, m.cfg.Duration, &m.lag)
	stop()
	callers.Wait()
	if err != nil {
		return ReservationsReport{}, err
	}
	if got.completed == 0 {
		return ReservationsReport{}, fmt.Errorf("bench: reservations: no reservation was granted: %w", m.last.err)
	}
	return ReservationsReport{Connections: m.cfg.Connections, Batch: m.cfg.Batch, Repositories: m.cfg.Repositories, Seconds: got.seconds, Held: got.completed,
		PerSecond: got.perSecond, Latency: m.lag.quantiles(), NodesCoreMicros: got.nodesMicros, GeneratorCoreMicros: got.generatorMicros,
		Cores: runtime.NumCPU(), Refused: m.refused.Load()}, nil
}

// caller requests batches in a loop, each for one agent and one repository.
func (m *reservations) caller(ctx context.Context, c *plainConn) {
	defer c.close()
	list, due := make([]api.NewReservation, m.cfg.Batch), make([]time.Duration, m.cfg.Batch)
	for ctx.Err() == nil {
		first, now := m.next.Add(int64(len(list)))-int64(len(list)), m.since()
		of := first / int64(len(list))
		for i := range list {
			due[i] = now
			list[i] = api.NewReservation{AgentID: fmt.Sprint("agent-", of%997), Repository: fmt.Sprintf("git@git.example:acme/repository-%d.git", of%int64(m.cfg.Repositories)),
				Paths: []string{fmt.Sprintf("src/package%d/file%d.go", i, first)}, Reason: "bench", TTLSeconds: benchTTL.Seconds()}
		}
		held, err := reserve(ctx, c, list)
		if ctx.Err() != nil {
			return
		}
		m.done.Add(int64(held))
		m.record(&m.lag, due[:held])
		if held < len(list) {
			m.refused.Add(int64(len(list) - held))
			m.last.Lock()
			m.last.err = err
			m.last.Unlock()
			pause(ctx, retryPause)
		}
	}
}

func reserve(ctx context.Context, c *plainConn, list []api.NewReservation) (held int, err error) {
	b, err := c.post(ctx, "/v1/reservations", list)
	if err != nil {
		return 0, err
	}
	var out struct {
		Reservations []struct {
			State string     `json:"state"`
			Error *api.Error `json:"error"`
		} `json:"reservations"`
	}
	if err := json.Unmarshal(b, &out); err != nil {
		return 0, fmt.Errorf("bench: %w", err)
	}
	for _, r := range out.Reservations {
		switch {
		case r.State == api.ReservationHeld:
			held++
		case r.Error != nil:
			err = r.Error
		default:
			err = errors.New("bench: the reservation was queued instead of granted")
		}
	}
	return held, err
}

func (r ReservationsReport) print(out io.Writer) {
	fmt.Fprintf(out, "three nodes, every reservation fsynced on a quorum before it is acknowledged, then left to expire; %d callers, %d per request, %d repositories; %d cores\n",
		r.Connections, r.Batch, r.Repositories, r.Cores)
	fmt.Fprintf(out, "  reservations          %.0f /s (%d in %.1f s)\n", r.PerSecond, r.Held, r.Seconds)
	l := r.Latency
	fmt.Fprintf(out, "  held                  p50 %.2f  p99 %.2f  p99.9 %.2f  max %.1f ms after it was sent\n", l.P50Millis, l.P99Millis, l.P999Millis, l.MaxMillis)
	fmt.Fprintf(out, "  CPU per reservation   nodes %.1f core-µs, generator %.1f core-µs\n", r.NodesCoreMicros, r.GeneratorCoreMicros)
	if r.Refused > 0 {
		fmt.Fprintf(out, "  refused or lost       %d\n", r.Refused)
	}
}

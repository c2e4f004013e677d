package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
)

// ReservationsConfig configures [Reservations]. Zero fields take their defaults.
type ReservationsConfig struct {
	Binary           string        // quorate executable for the nodes; default is the running executable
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

// benchTTL is the lifetime of each reservation. At 20,000 reservations per second, 10,000 are held at once,
// which is below ledger.MaxReservations.
const benchTTL = 500 * time.Millisecond

// Reservations measures the closed-loop reservation throughput of three node processes.
func Reservations(ctx context.Context, cfg ReservationsConfig) (ReservationsReport, error) {
	cfg.Duration, cfg.WarmUp = cmp.Or(cfg.Duration, 5*time.Second), cmp.Or(cfg.WarmUp, 2*time.Second)
	cfg.Connections, cfg.Batch, cfg.Repositories = cmp.Or(cfg.Connections, 16), cmp.Or(cfg.Batch, 128), cmp.Or(cfg.Repositories, 100)
	if err := errors.Join(within("connections", cfg.Connections, 1, maxAgents), within("batch", cfg.Batch, 1, maxBatch),
		within("repositories", cfg.Repositories, 1, 10_000), checkPeriods(cfg.Duration, cfg.WarmUp)); err != nil {
		return ReservationsReport{}, err
	}
	return onNodes(ctx, proc.Config{Binary: cfg.Binary, Shards: -1}, output{cfg.Profile, cfg.JSON, cfg.Out}, func(cluster *proc.Cluster) (ReservationsReport, error) {
		m := newCallers(cluster)
		got, err := m.run(ctx, cfg.Connections, cfg.WarmUp, cfg.Duration, func(ctx context.Context, i int) { m.reserveBatches(ctx, cfg, i) })
		return ReservationsReport{Connections: cfg.Connections, Batch: cfg.Batch, Repositories: cfg.Repositories, Seconds: got.seconds, Held: got.completed,
			PerSecond: got.perSecond, Latency: m.endLag.quantiles(), NodesCoreMicros: got.nodesMicros, GeneratorCoreMicros: got.generatorMicros,
			Cores: runtime.NumCPU(), Refused: m.refused.Load()}, err
	})
}

// reserveBatches requests batches in a loop, each for one agent and one repository.
func (c *callers) reserveBatches(ctx context.Context, cfg ReservationsConfig, caller int) {
	conn := newPlainConn(c.cluster, caller)
	defer conn.close()
	list := make([]api.NewReservation, cfg.Batch)
	c.closedLoop(ctx, cfg.Batch, func(first int64, _ time.Duration) (int, error) {
		batch := first / int64(len(list))
		for i := range list {
			list[i] = api.NewReservation{AgentID: fmt.Sprint("agent-", batch%997), Repository: fmt.Sprintf("git@git.example:acme/repository-%d.git", batch%int64(cfg.Repositories)),
				Paths: []string{fmt.Sprintf("src/package%d/file%d.go", i, first)}, Reason: "bench", TTLSeconds: benchTTL.Seconds()}
		}
		return reserve(ctx, conn, list)
	})
}

func reserve(ctx context.Context, c *plainConn, list []api.NewReservation) (held int, err error) {
	var out struct {
		Reservations []struct {
			State string     `json:"state"`
			Error *api.Error `json:"error"`
		} `json:"reservations"`
	}
	err = c.post(ctx, "/v1/reservations", list, &out)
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
	r.Latency.printSinceSent(out, "held")
	printCost(out, "reservation", r.NodesCoreMicros, r.GeneratorCoreMicros, r.Refused)
}

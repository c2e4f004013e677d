package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// BacklogConfig configures [Backlog]. Zero fields take their defaults.
type BacklogConfig struct {
	Binary       string        // quorate executable; default is the running executable
	Tasks        int           // default 1,000,000
	PayloadBytes int           // size of each random input; default 1,024
	Settle       time.Duration // delay between the last submission and the measurement; default 20 s
	Profile      string        // directory for profiles of the node
	JSON         bool
	Out          io.Writer
}

// BacklogReport holds the cost of waiting tasks on one node.
type BacklogReport struct {
	Tasks int `json:"tasks"`
	harness.BacklogCost
}

const maxBacklogTasks = 100_000_000

// Backlog measures the memory and the restart of one node with default settings whose tasks all wait. Each task has
// an idempotency key, and every second one is delayed by a day. It requires Linux.
func Backlog(ctx context.Context, cfg BacklogConfig) (BacklogReport, error) {
	cfg.Tasks, cfg.PayloadBytes = cmp.Or(cfg.Tasks, harness.BacklogTasks), cmp.Or(cfg.PayloadBytes, harness.BacklogPayloadBytes)
	cfg.Settle = cmp.Or(cfg.Settle, harness.BacklogSettle)
	if err := errors.Join(within("tasks", cfg.Tasks, 1, maxBacklogTasks), within("payload", cfg.PayloadBytes, 2, 64<<10),
		within("settle", cfg.Settle, 0, maxDuration)); err != nil {
		return BacklogReport{}, err
	}
	nodes := proc.Config{Binary: cfg.Binary, Nodes: 1, Shards: -1}
	return onNodes(ctx, nodes, output{cfg.Profile, cfg.JSON, cfg.Out}, func(c *proc.Cluster) (BacklogReport, error) {
		client, err := dialNode(c, 0, qclient.Config{})
		if err != nil {
			return BacklogReport{}, err
		}
		defer client.Close()
		cost, err := harness.MeasureBacklog(ctx, backlogNode{c.Nodes()[0], client, cfg}, cfg.Settle)
		return BacklogReport{cfg.Tasks, cost}, err
	})
}

// backlogNode implements harness.BacklogServer.
type backlogNode struct {
	*proc.Node
	client *qclient.Client
	cfg    BacklogConfig
}

func (n backlogNode) PID() int { return n.Process().PID() }

func (n backlogNode) Fill(ctx context.Context) error {
	const batchSize = 256
	s, tomorrow := n.client.Submitter(), time.Now().Add(24*time.Hour)
	defer s.Close()
	return harness.ForEach(ctx, harness.BacklogInFlight/batchSize, (n.cfg.Tasks+batchSize-1)/batchSize, func(ctx context.Context, batch int) error {
		specs := make([]api.TaskSpec, min(batchSize, n.cfg.Tasks-batch*batchSize))
		for i := range specs {
			specs[i] = api.TaskSpec{Action: "bench", Target: "backlog", IdempotencyKey: fmt.Sprint("task-", batch*batchSize+i), Input: harness.RandomJSON(n.cfg.PayloadBytes)}
			if i%2 == 1 {
				specs[i].NotBefore = &tomorrow
			}
		}
		verdicts, err := s.Submit(ctx, specs)
		for _, v := range verdicts {
			if v.Error != nil {
				return v.Error
			}
		}
		return err
	})
}

func (n backlogNode) StartAndTake(ctx context.Context) error {
	if err := n.Restart(ctx); err != nil {
		return err
	}
	if _, err := n.client.Register(ctx, manifest("backlog", "bench:backlog")); err != nil {
		return err
	}
	got, err := n.client.Lease(ctx, api.LeaseRequest{AgentID: "backlog", WaitSeconds: 30})
	if err == nil && len(got.Tasks) == 0 {
		return errors.New("bench: no task was leased after the restart")
	}
	return err
}

func (r BacklogReport) print(out io.Writer) {
	fmt.Fprintf(out, "one node, %d waiting tasks, submitted in %.1f s\n", r.Tasks, r.FillSeconds)
	fmt.Fprintf(out, "  memory    %.0f MiB added, %.0f MiB at the peak\n", r.AddedMiB, r.PeakMiB)
	fmt.Fprintf(out, "  restart   %.1f s to the first lease, %.0f MiB at the peak\n", r.RestartSeconds, r.RestartPeakMiB)
}

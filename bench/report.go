package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"runtime"
	"slices"

	"github.com/quorate/quorate/ledger"
)

// LifecycleReport holds the results of [Lifecycle].
type LifecycleReport struct {
	Rate                int         `json:"rate_per_second"` // 0 means closed loop
	PayloadBytes        int         `json:"payload_bytes"`
	Batch               int         `json:"batch"`
	Guarantee           string      `json:"guarantee"`
	Agents              int         `json:"agents"`
	Live                int         `json:"live,omitempty"`                         // tasks that stayed queued during the run
	Backlog             int         `json:"backlog,omitempty"`                      // tasks submitted before any agent started
	BacklogPerSecond    float64     `json:"backlog_submitted_per_second,omitempty"` // submission rate of the backlog
	Seconds             float64     `json:"duration_seconds"`
	Completed           int64       `json:"completed"` // tasks completed during the measured period
	LifecyclesPerSecond float64     `json:"lifecycles_per_second"`
	SubmitAcked         Quantiles   `json:"submit_to_acknowledged"`
	Leased              Quantiles   `json:"submit_to_leased"`
	Latency             Quantiles   `json:"submit_to_completed"`         // until the completion is acknowledged
	NodesCoreMicros     float64     `json:"nodes_core_us_per_lifecycle"` // total for all three nodes
	GeneratorCoreMicros float64     `json:"generator_core_us_per_lifecycle"`
	NodesCores          float64     `json:"nodes_cores"` // cores used on average
	GeneratorCores      float64     `json:"generator_cores"`
	Cores               int         `json:"cores"`
	AskedAgain          int64       `json:"requests_asked_again"`    // requests retried after a timeout or retryable error
	Lost                int         `json:"lost"`                    // tasks that were acknowledged but never completed
	ApplyHeldUp         *ApplyWaits `json:"apply_held_up,omitempty"` // nil if the run killed a node
	Kill                *KillReport `json:"kill,omitempty"`

	taskStates string // task states, if any task was lost
}

// report builds the report. Call it after all load has stopped.
func (m *measurement) report(before, after mark) LifecycleReport {
	got := after.since(before)
	r := LifecycleReport{
		Guarantee: m.cfg.Guarantee, Agents: m.cfg.Agents, Live: m.cfg.Live, Backlog: m.cfg.Backlog,
		Rate: m.cfg.Rate, PayloadBytes: m.cfg.PayloadBytes, Batch: m.cfg.Batch,
		Seconds: got.seconds, Completed: got.completed, LifecyclesPerSecond: got.perSecond,
		SubmitAcked: m.submitLag.quantiles(), Leased: m.takeLag.quantiles(), Latency: m.endLag.quantiles(),
		NodesCoreMicros: got.nodesMicros, GeneratorCoreMicros: got.generatorMicros,
		NodesCores: (after.nodes - before.nodes).Seconds() / got.seconds, GeneratorCores: (after.self - before.self).Seconds() / got.seconds,
		Cores: runtime.NumCPU(), AskedAgain: m.failed.Load(), Lost: m.lost(), Kill: m.kill.report(),
	}
	if !m.cfg.Kill {
		waits := after.waits.since(before.waits)
		r.ApplyHeldUp = &waits
	}
	if m.cfg.Backlog > 0 {
		r.BacklogPerSecond = float64(m.cfg.Backlog) / m.backlogTook.Seconds()
	}
	return r
}

// describeTasks describes the cluster's task states, with one incomplete task as an example. It shows
// whether missing tasks are lost, queued or failed, or completed without the generator noticing.
func (m *measurement) describeTasks(ctx context.Context) string {
	var errs []error
	for _, n := range m.nodes {
		c, err := n.Cluster(ctx)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		text := fmt.Sprint(c.Tasks)
		list, err := n.Tasks(ctx)
		for i := range list {
			if t := &list[i]; t.State != "completed" && t.Action+":"+t.Target == capability {
				return fmt.Sprintf("%s, for example %s: %s, %d attempts, %s", text, t.TaskID, t.State, t.Attempts, t.LastError)
			}
		}
		if err != nil {
			text += ", " + err.Error()
		}
		return text
	}
	return errors.Join(errs...).Error()
}

func describeLoop(rate int) string {
	if rate > 0 {
		return fmt.Sprintf("open loop, %d/s", rate)
	}
	return "closed loop"
}

func (r LifecycleReport) print(out io.Writer) {
	fsynced := "every submit and completion fsynced on a quorum"
	if r.Guarantee == ledger.BestEffort.String() {
		fsynced = "submits not awaited"
	}
	fmt.Fprintf(out, "three nodes, %s; %s, %d agents, %d B inputs, batches of %d, %s; %d cores\n", fsynced, r.Guarantee, r.Agents, r.PayloadBytes, r.Batch, describeLoop(r.Rate), r.Cores)
	if r.Live > 0 {
		fmt.Fprintf(out, "  queued throughout     %d tasks that no agent can run\n", r.Live)
	}
	if r.Backlog > 0 {
		fmt.Fprintf(out, "  backlog               %d tasks, submitted at %.0f /s before any agent started\n", r.Backlog, r.BacklogPerSecond)
	}
	fmt.Fprintf(out, "  lifecycles            %.0f /s (%d in %.1f s)\n", r.LifecyclesPerSecond, r.Completed, r.Seconds)
	r.SubmitAcked.printSinceDue(out, "submit acknowledged")
	r.Leased.printSinceDue(out, "leased by a worker")
	r.Latency.printSinceDue(out, "completed")
	fmt.Fprintf(out, "  CPU per lifecycle     nodes %.1f core-µs, generator %.1f core-µs (%.2f and %.2f cores)\n", r.NodesCoreMicros, r.GeneratorCoreMicros, r.NodesCores, r.GeneratorCores)
	if r.ApplyHeldUp != nil {
		fmt.Fprintf(out, "  apply blocked         %s\n", r.ApplyHeldUp)
	}
	if r.AskedAgain > 0 {
		fmt.Fprintf(out, "  retried               %d requests\n", r.AskedAgain)
	}
	fmt.Fprintf(out, "  lost                  %d\n", r.Lost)
	if k := r.Kill; k != nil {
		fmt.Fprintf(out, "  SIGKILL of %s         first completion of its shards after", k.Node)
		for _, shard := range slices.Sorted(maps.Keys(k.FirstMillis)) {
			fmt.Fprintf(out, " %d: %d ms", shard, k.FirstMillis[shard])
		}
		fmt.Fprintf(out, "; worst %d ms\n", k.WorstMillis)
	}
}

package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/proc"
)

// onNodes starts a cluster of node processes and calls measure. If profile is not empty, the nodes
// then write their CPU profiles to that directory.
func onNodes(ctx context.Context, cfg proc.Config, profile string, measure func(*proc.Cluster) error) error {
	if profile != "" {
		cfg.Args = append(cfg.Args, "--profile", profile)
	}
	cluster, err := proc.Start(ctx, cfg)
	if err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	defer cluster.Close()
	if err = measure(cluster); err == nil && profile != "" {
		err = endProfiles(ctx, cluster)
	}
	return err
}

// report runs measure on a new cluster and prints the result.
func report[R interface{ print(io.Writer) }](ctx context.Context, cfg proc.Config, profile string, out io.Writer, asJSON bool, measure func(*callers) (R, error)) (rep R, err error) {
	err = onNodes(ctx, cfg, profile, func(cluster *proc.Cluster) error {
		rep, err = measure(newCallers(cluster))
		return err
	})
	if err != nil {
		return rep, err
	}
	return rep, show(out, asJSON, rep)
}

// endProfiles stops the nodes so that they write their profiles.
func endProfiles(ctx context.Context, cluster *proc.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var errs []error
	for _, n := range cluster.Nodes() {
		if n.Running() {
			errs = append(errs, n.Stop(ctx))
		}
	}
	return errors.Join(errs...)
}

// cpus returns the CPU time of each node process, including exited ones.
func cpus(c *proc.Cluster) ([]time.Duration, error) {
	var out []time.Duration
	for _, n := range c.Nodes() {
		d, err := n.Process().CPU()
		if err != nil {
			return nil, fmt.Errorf("bench: %w", err)
		}
		out = append(out, d)
	}
	return out, nil
}

// startingAt rotates urls so that the i-th comes first, which makes a client prefer it.
func startingAt(urls []string, i int) []string {
	i %= len(urls)
	return append(urls[i:len(urls):len(urls)], urls[:i]...)
}

// mark is a snapshot of the counters at one point in time.
type mark struct {
	at        time.Duration
	completed int64
	nodes     time.Duration // CPU time of all node processes, including exited ones
	self      time.Duration // CPU time of this process
	waits     ApplyWaits    // from running nodes only
}

func markAt(at time.Duration, completed int64, c *proc.Cluster) (mark, error) {
	k := mark{at: at, completed: completed, self: selfCPU()}
	all, err := cpus(c)
	for _, d := range all {
		k.nodes += d
	}
	return k, err
}

// period is the difference between two marks.
type period struct {
	completed                    int64
	seconds, perSecond           float64
	nodesMicros, generatorMicros float64 // core-µs per completed task
}

func (k mark) since(before mark) period {
	s := period{completed: k.completed - before.completed, seconds: (k.at - before.at).Seconds()}
	each := func(d time.Duration) float64 { return float64(d.Microseconds()) / float64(max(s.completed, 1)) }
	s.perSecond = float64(s.completed) / s.seconds
	s.nodesMicros, s.generatorMicros = each(k.nodes-before.nodes), each(k.self-before.self)
	return s
}

// callers is the state shared by goroutines that repeatedly send one kind of request.
type callers struct {
	cluster  *proc.Cluster
	began    time.Time
	next     atomic.Int64 // sequence number of the next task
	done     atomic.Int64 // tasks that the nodes acknowledged
	refused  atomic.Int64
	from, to atomic.Int64 // measured period in nanoseconds since began; to is 0 until it ends
}

func newCallers(cluster *proc.Cluster) *callers {
	c := &callers{cluster: cluster, began: time.Now()}
	c.from.Store(int64(maxDuration) * 4) // record nothing until the warm-up is over
	return c
}

func (c *callers) since() time.Duration { return time.Since(c.began) }

// record adds the latencies of just-acknowledged tasks, given their due times.
func (c *callers) record(l *latencies, due []time.Duration) {
	l.record(c.since(), c.from.Load(), c.to.Load(), due)
}

// measure waits for the warm-up and then measures for duration, or longer if lag has no sample by
// then.
func (c *callers) measure(ctx context.Context, warmUp, duration time.Duration, lag *latencies) (period, error) {
	if !pause(ctx, warmUp) {
		return period{}, fmt.Errorf("bench: %w", ctx.Err())
	}
	before, err := markAt(c.since(), c.done.Load(), c.cluster)
	if err != nil {
		return period{}, err
	}
	c.from.Store(int64(before.at))
	if !awaitSamples(ctx, duration, lag.hasSamples) {
		return period{}, fmt.Errorf("bench: %w", ctx.Err())
	}
	after, err := markAt(c.since(), c.done.Load(), c.cluster)
	c.to.Store(int64(after.at))
	return after.since(before), err
}

// encode writes each value as a line of JSON.
func encode[T any](out io.Writer, list ...T) error {
	enc := json.NewEncoder(out)
	for _, x := range list {
		if err := enc.Encode(x); err != nil {
			return fmt.Errorf("bench: %w", err)
		}
	}
	return nil
}

// show prints a report, or writes it as JSON.
func show[R interface{ print(out io.Writer) }](out io.Writer, asJSON bool, report R) error {
	if asJSON {
		return encode(out, report)
	}
	report.print(out)
	return nil
}

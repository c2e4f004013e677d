package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pkg/profile"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// printer is a report with a human-readable form.
type printer interface{ print(out io.Writer) }

// output holds the output settings that the benchmarks' configurations have in common.
type output struct {
	profile string // directory for the nodes' CPU profiles; empty for none
	asJSON  bool
	out     io.Writer // nil discards the report
}

// onNodes starts a cluster of node processes, calls the function measure and prints the report that it returns.
func onNodes[R printer](ctx context.Context, cfg proc.Config, o output, measure func(*proc.Cluster) (R, error)) (rep R, err error) {
	if o.profile != "" {
		cfg.Args = append(cfg.Args, "--profile", o.profile)
	}
	cluster, err := proc.Start(ctx, cfg)
	if err != nil {
		return rep, fmt.Errorf("bench: %w", err)
	}
	defer cluster.Close()
	if rep, err = measure(cluster); err == nil && o.profile != "" {
		err = cluster.Stop(ctx) // nodes write their profiles at shutdown
	}
	switch {
	case err != nil || o.out == nil:
	case o.asJSON:
		err = harness.WriteLines(o.out, rep)
	default:
		rep.print(o.out)
	}
	return rep, err
}

// clientSet is a list of clients. The i-th client prefers node i.
type clientSet []*qclient.Client

// dialNode returns a client that prefers the i-th node. If cfg has an actor name, i is appended to that name.
func dialNode(cluster *proc.Cluster, i int, cfg qclient.Config) (*qclient.Client, error) {
	urls := cluster.URLs()
	cfg.URLs = slices.Concat(urls[i%len(urls):], urls[:i%len(urls)])
	if cfg.Actor != "" {
		cfg.Actor = fmt.Sprint(cfg.Actor, "-", i)
	}
	return qclient.New(cfg)
}

// dial returns n clients.
func dial(cluster *proc.Cluster, n int, cfg qclient.Config) (set clientSet, err error) {
	for i := range n {
		c, err := dialNode(cluster, i, cfg)
		if err != nil {
			set.close()
			return nil, fmt.Errorf("bench: %w", err)
		}
		set = append(set, c)
	}
	return set, nil
}

func (s clientSet) at(i int) *qclient.Client { return s[i%len(s)] }

func (s clientSet) close() {
	for _, c := range s {
		c.Close()
	}
}

// manifest returns the manifest of an agent with one capability.
func manifest(agent, capability string) api.Manifest {
	action, target, _ := api.SplitCapability(capability)
	return api.Manifest{AgentID: agent, Capabilities: []api.Capability{{Action: action, Target: target}}}
}

// awaitHealthy waits until the cluster has the given number of healthy agents.
func awaitHealthy(ctx context.Context, c *qclient.Client, agents int) error {
	return harness.Retry(ctx, time.Minute, func() error {
		v, err := c.Cluster(ctx)
		if n := v.Agents["healthy"]; err == nil && n < agents {
			err = fmt.Errorf("only %d of %d agents are healthy", n, agents)
		}
		return err
	})
}

// callers is the state shared by goroutines that repeatedly send one kind of request.
type callers struct {
	*Meter
	cluster *proc.Cluster
	refused atomic.Int64
	lastErr atomic.Pointer[error] // most recent rejection in closedLoop
}

func newCallers(cluster *proc.Cluster) *callers {
	c := &callers{Meter: NewMeter(MeterConfig{}), cluster: cluster}
	c.lastErr.Store(new(error))
	return c
}

// run runs the function caller in n goroutines and measures them. caller must return once its context is done.
func (c *callers) run(ctx context.Context, n int, warmUp, duration time.Duration, caller func(ctx context.Context, i int)) (period, error) {
	work, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { caller(work, i) })
	}
	got, err := c.measure(ctx, c.cluster.Nodes(), warmUp, duration, c.endLag.hasSamples)
	stop()
	wg.Wait()
	if err == nil && got.completed == 0 {
		err = errors.Join(errors.New("bench: nothing was acknowledged"), *c.lastErr.Load())
	}
	return got, err
}

// closedLoop sends one batch after another until ctx is done. The function send receives the batch's first
// sequence number and start time, and returns how many items were accepted.
func (c *callers) closedLoop(ctx context.Context, batch int, send func(first int64, now time.Duration) (accepted int, err error)) {
	due := make([]time.Duration, batch)
	for ctx.Err() == nil {
		first, now := c.next.Add(int64(batch))-int64(batch), c.Since()
		for i := range due {
			due[i] = now
		}
		accepted, err := send(first, now)
		if ctx.Err() != nil {
			return
		}
		c.completed.Add(int64(accepted))
		c.record(&c.endLag, c.Since(), due[:accepted])
		if accepted < batch {
			c.refused.Add(int64(batch - accepted))
			c.lastErr.Store(new(err))
			harness.Sleep(ctx, retryPause)
		}
	}
}

// printCost prints the CPU cost of each item, and the number of rejected items if there are any.
func printCost(out io.Writer, item string, nodesMicros, generatorMicros float64, refused int64) {
	fmt.Fprintf(out, "  %-21s nodes %.1f core-µs, generator %.1f core-µs\n", "CPU per "+item, nodesMicros, generatorMicros)
	if refused > 0 {
		fmt.Fprintf(out, "  refused or lost       %d\n", refused)
	}
}

// within returns an error if the value v of the named setting is not between lo and hi.
func within[T int | time.Duration](name string, v, lo, hi T) error {
	if v < lo || v > hi {
		return fmt.Errorf("bench: %s %v: want %v to %v", name, v, lo, hi)
	}
	return nil
}

func checkPeriods(duration, warmUp time.Duration) error {
	return errors.Join(within("duration", duration, 0, maxDuration), within("warm-up", warmUp, 0, maxDuration))
}

// StartProfile starts a CPU profile of this process in a per-process subdirectory of dir. The returned
// function finishes that profile and writes an allocation profile. If dir is empty, nothing is profiled.
func StartProfile(dir string) (stop func()) {
	if dir == "" {
		return func() {}
	}
	dir = filepath.Join(dir, strconv.Itoa(os.Getpid()))
	p := profile.Start(profile.CPUProfile, profile.NoShutdownHook, profile.Quiet, profile.ProfilePath(dir))
	return func() {
		p.Stop()
		if f, err := os.Create(filepath.Join(dir, "mem.pprof")); err == nil {
			_ = pprof.Lookup("allocs").WriteTo(f, 0) // best effort
			_ = f.Close()
		}
	}
}

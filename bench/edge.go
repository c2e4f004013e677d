package bench

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// EdgeConfig configures [Edge]. Zero fields take their defaults.
type EdgeConfig struct {
	Binary         string        // quorate executable; default is the running executable
	Program        string        // program that embeds a node, measured for size and memory; default is Binary
	Dir            string        // directory on the device whose writes are counted; default is the temporary directory
	NetworkProfile string        // lan or wan; default wan
	Duration       time.Duration // of each measurement of writes or traffic; the default, 500 s, covers 100 tasks
	// Isolated means that this process is alone in a new network namespace. If it is false, Edge runs
	// Binary again in such a namespace, where the system permits that.
	Isolated bool
	JSON     bool
	Out      io.Writer
}

// EdgeReport holds the footprint of nodes with the edge preset. KB and MB are powers of ten.
type EdgeReport struct {
	Seconds float64 `json:"duration_seconds"`
	Tasks   int     `json:"tasks"`
	// DeviceKB counts all writes to the block device, including the file system's journal and other
	// processes. It is absent if the directory has no block device.
	DeviceKB  *float64 `json:"device_write_kb_per_task,omitempty"`
	Device    string   `json:"device,omitempty"`
	ProcessKB float64  `json:"process_write_kb_per_task"` // dirtied page cache, which the kernel overstates; not printed

	WaitingMB     float64 `json:"waiting_write_mb_per_day"` // pages that the node dirtied while tasks kept being released
	ResumeSeconds float64 `json:"resume_seconds"`           // until the last of them ran, once they could finish

	NetworkProfile string  `json:"network_profile"`
	TrafficMB      float64 `json:"idle_traffic_mb_per_day"` // all three nodes; each packet counts once, with its headers
	Isolated       bool    `json:"traffic_isolated"`        // if false, the figure includes all loopback traffic of the host

	Program   string  `json:"program"`
	ProgramMB float64 `json:"program_mb"`
	RSSMiB    float64 `json:"idle_rss_mib"`
	OwnMiB    float64 `json:"idle_own_mib"` // RSS excluding the mapped executable
}

// The workload of the write measurement.
const (
	edgeTaskInterval = 5 * time.Second
	edgeTasks        = 100 // by default
	edgeInputBytes   = 1 << 10
)

// maxEdgeSettle limits the wait for start-up activity to end before each measurement.
const maxEdgeSettle = 15 * time.Second

// Edge measures device writes per task, the writes of waiting tasks, idle traffic, and the size and idle memory of a
// program. It needs Linux.
func Edge(ctx context.Context, cfg EdgeConfig) (r EdgeReport, err error) {
	if cfg, err = cfg.withDefaults(); err != nil {
		return r, err
	}
	if cfg.Isolated {
		err = enableLoopback()
	}
	if err == nil && !cfg.Isolated {
		r, err = edgeInNamespace(ctx, cfg)
	}
	if err == nil && !r.Isolated {
		r, err = measureEdge(ctx, cfg)
	}
	switch {
	case err != nil || cfg.Out == nil:
	case cfg.JSON:
		err = harness.WriteLines(cfg.Out, r)
	default:
		r.print(cfg.Out)
	}
	return r, err
}

func (c EdgeConfig) withDefaults() (_ EdgeConfig, err error) {
	c.NetworkProfile, c.Duration, c.Dir = cmp.Or(c.NetworkProfile, "wan"), cmp.Or(c.Duration, edgeTasks*edgeTaskInterval), cmp.Or(c.Dir, os.TempDir())
	if c.Binary == "" {
		c.Binary, err = os.Executable()
	}
	if c.NetworkProfile != "lan" && c.NetworkProfile != "wan" {
		err = fmt.Errorf("bench: network profile %q: want lan or wan", c.NetworkProfile)
	}
	if st, e := os.Stat(cmp.Or(c.Program, c.Binary)); e != nil || !st.Mode().IsRegular() {
		err = fmt.Errorf("bench: program %s: want the path of an executable file", c.Program)
	}
	return c, errors.Join(err, within("duration", c.Duration, edgeTaskInterval, maxDuration))
}

func (c EdgeConfig) settle() time.Duration { return min(c.Duration/2, maxEdgeSettle) }

func measureEdge(ctx context.Context, cfg EdgeConfig) (EdgeReport, error) {
	r := EdgeReport{Seconds: cfg.Duration.Seconds(), NetworkProfile: cfg.NetworkProfile, Isolated: cfg.Isolated, Program: cmp.Or(cfg.Program, cfg.Binary)}
	st, err := os.Stat(r.Program)
	if err != nil {
		return r, fmt.Errorf("bench: %w", err)
	}
	r.ProgramMB = float64(st.Size()) / 1e6
	if cfg.Program != "" {
		err = r.measureProgram(ctx, cfg)
	}
	if err == nil {
		err = r.measureOneNode(ctx, cfg)
	}
	if err == nil {
		err = r.measureTraffic(ctx, cfg)
	}
	if err = cmp.Or(ctx.Err(), err); err != nil {
		return r, fmt.Errorf("bench: %w", err)
	}
	return r, nil
}

// measureOneNode measures the idle memory of a one-node cluster, unless a program was given, and then its writes.
func (r *EdgeReport) measureOneNode(ctx context.Context, cfg EdgeConfig) error {
	dir, err := os.MkdirTemp(cfg.Dir, "quorate-edge-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	c, err := proc.Start(ctx, proc.Config{Binary: cfg.Binary, Dir: dir, Nodes: 1, Shards: 1, Args: []string{"--preset", "edge"}})
	if err != nil {
		return err
	}
	defer c.Close()
	q, err := dialNode(c, 0, qclient.Config{})
	if err != nil {
		return err
	}
	defer q.Close()
	p := c.Nodes()[0].Process()
	if harness.Sleep(ctx, cfg.settle()); cfg.Program == "" {
		if r.RSSMiB, r.OwnMiB, err = residentMiB(p.PID()); err != nil {
			return err
		}
	}
	if _, err := q.Register(ctx, manifest(edgeAgent, capability)); err != nil {
		return err
	}
	if err := runEdgeTask(ctx, q); err != nil { // the first task creates files
		return err
	}
	if err := r.measureWrites(ctx, cfg.Duration, dir, p, q); err != nil {
		return err
	}
	return r.measureWaiting(ctx, cfg.Duration, p, q)
}

func (r *EdgeReport) measureWrites(ctx context.Context, duration time.Duration, dir string, p *proc.Process, q *qclient.Client) error {
	device, deviceBefore, err := deviceWrites(dir)
	ownBefore, errOwn := p.DiskWrites()
	if err = errors.Join(err, errOwn); err != nil {
		return err
	}
	for began := time.Now(); r.Tasks < int(duration/edgeTaskInterval) && ctx.Err() == nil; {
		if err := runEdgeTask(ctx, q); err != nil {
			return err
		}
		r.Tasks++
		harness.Sleep(ctx, time.Duration(r.Tasks)*edgeTaskInterval-time.Since(began))
	}
	_, deviceAfter, err := deviceWrites(dir)
	ownAfter, errOwn := p.DiskWrites()
	r.ProcessKB = float64(ownAfter-ownBefore) / 1e3 / float64(r.Tasks)
	if device != "" {
		r.Device, r.DeviceKB = device, new(float64(deviceAfter-deviceBefore)/1e3/float64(r.Tasks))
	}
	return errors.Join(err, errOwn)
}

const edgeAgent = "edge"

// runEdgeTask submits, leases and completes one task with a random input.
func runEdgeTask(ctx context.Context, q *qclient.Client) error {
	raw := make([]byte, edgeInputBytes*3/4-3) // base64 and the quotes make up the rest
	rand.Read(raw)
	input, err := json.Marshal(raw)
	if err != nil {
		return err
	}
	action, target, _ := api.SplitCapability(capability)
	if _, err := q.Submit(ctx, api.TaskSpec{Action: action, Target: target, Input: input}); err != nil {
		return err
	}
	got, err := q.Lease(ctx, api.LeaseRequest{AgentID: edgeAgent, Max: 1, WaitSeconds: 30})
	if err != nil || len(got.Tasks) != 1 {
		return cmp.Or(err, errors.New("the submitted task was not leased"))
	}
	v, err := q.Settle(ctx, edgeAgent, []api.Settlement{{TaskID: got.Tasks[0].TaskID, Epoch: got.Tasks[0].Epoch, Verdict: api.VerdictComplete}})
	if err == nil && v[0].Error != nil {
		return v[0].Error
	}
	return err
}

func (r *EdgeReport) measureTraffic(ctx context.Context, cfg EdgeConfig) error {
	c, err := proc.Start(ctx, proc.Config{Binary: cfg.Binary, Shards: 1, Secure: true, Args: []string{"--preset", "edge"},
		Env: []string{"QUORATE_NETWORK_PROFILE=" + cfg.NetworkProfile}})
	if err != nil {
		return err
	}
	defer c.Close()
	var agents sync.WaitGroup
	defer agents.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	if err := startIdleAgents(ctx, c, &agents); err != nil {
		return err
	}
	harness.Sleep(ctx, cfg.settle())
	awaitSignature(ctx, cfg.Duration)
	began := time.Now()
	before, errBefore := loopbackBytes()
	harness.Sleep(ctx, cfg.Duration)
	after, errAfter := loopbackBytes()
	r.TrafficMB = float64(after-before) / 1e6 / time.Since(began).Hours() * 24
	for _, n := range c.Nodes() {
		if !n.Running() {
			return fmt.Errorf("%s exited during the measurement", n.ID)
		}
	}
	return errors.Join(errBefore, errAfter)
}

func (r EdgeReport) print(out io.Writer) {
	fmt.Fprintf(out, "edge preset, %.0f s per measurement\n", r.Seconds)
	if r.DeviceKB != nil {
		fmt.Fprintf(out, "  device writes  %.0f KB per task on %s, including other processes\n", *r.DeviceKB, r.Device)
	} else {
		fmt.Fprintln(out, "  device writes  unknown, because --dir has no block device")
	}
	fmt.Fprintf(out, "                 one node, one 1 KiB task every 5 s, %d tasks\n", r.Tasks)
	fmt.Fprintf(out, "  waiting tasks  the node dirtied %.0f MB a day for %d released tasks, which then finished in %.0f s\n", r.WaitingMB, edgeReleasedTasks, r.ResumeSeconds)
	fmt.Fprintf(out, "  idle traffic   %.0f MB a day between three secure nodes, %s profile, with packet headers\n", r.TrafficMB, r.NetworkProfile)
	fmt.Fprintf(out, "                 one idle agent at each, and %d queued tasks\n", edgeQueuedTasks)
	if !r.Isolated {
		fmt.Fprintln(out, "                 includes all loopback traffic of this host, because no network namespace could be created")
	}
	fmt.Fprintf(out, "  program size   %.1f MB, %s\n", r.ProgramMB, r.Program)
	fmt.Fprintf(out, "  idle memory    %.1f MiB resident, %.1f excluding the executable\n", r.RSSMiB, r.OwnMiB)
}

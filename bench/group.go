package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
)

// GroupConfig configures the processes of a [Group]. All fields are required.
type GroupConfig struct {
	// Command starts a process that calls [ServeProposer]. The [GroupArgs] are appended to it.
	Command []string
	Peers   int
	Shards  int
}

// GroupArgs are the arguments passed to each process of a group.
type GroupArgs struct {
	Dir    string
	Addrs  []string
	Index  int
	Shards int
}

// ParseGroupArgs parses the arguments that a [Group] passes: directory, addresses, index and
// shards.
func ParseGroupArgs(args []string) (GroupArgs, error) {
	var g GroupArgs
	if len(args) != 4 {
		return g, fmt.Errorf("bench: %d arguments: want DIRECTORY ADDRESS,… INDEX SHARDS", len(args))
	}
	g.Dir, g.Addrs = args[0], strings.Split(args[1], ",")
	var err error
	if g.Index, err = strconv.Atoi(args[2]); err == nil {
		g.Shards, err = strconv.Atoi(args[3])
	}
	if err != nil || g.Dir == "" || g.Index < 0 || g.Index >= len(g.Addrs) || g.Shards < 1 {
		return g, fmt.Errorf("bench: arguments %q: want DIRECTORY ADDRESS,… INDEX SHARDS", args)
	}
	return g, nil
}

// Group timeouts.
const (
	electWait        = 60 * time.Second // time for every shard to get its intended leader
	groupStopTimeout = 20 * time.Second // time for a process to exit before it is killed
	responseGrace    = 60 * time.Second // time for a response, in addition to the load duration
)

// Group is a set of processes that replicate commands over loopback, with data in a temporary
// directory.
type Group struct {
	cfg     GroupConfig
	dir     string
	members []*member
}

type member struct {
	name string
	cmd  *exec.Cmd
	in   io.WriteCloser
	out  *json.Decoder
	log  string
}

// StartGroup starts n processes and waits until each shard i is led by process i mod n.
func StartGroup(ctx context.Context, cfg GroupConfig) (*Group, error) {
	if len(cfg.Command) == 0 || cfg.Peers < 1 || cfg.Peers > proc.MaxNodes || cfg.Shards < 1 {
		return nil, fmt.Errorf("bench: invalid group configuration: %d processes, %d shards, command %q", cfg.Peers, cfg.Shards, cfg.Command)
	}
	addrs, err := proc.Addrs(cfg.Peers)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "quorate-bench-")
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	g := &Group{cfg: cfg, dir: dir}
	for i := range addrs {
		m, err := startMember(cfg.Command, GroupArgs{Dir: filepath.Join(dir, strconv.Itoa(i)), Addrs: addrs, Index: i, Shards: cfg.Shards})
		if err != nil {
			g.Close()
			return nil, err
		}
		g.members = append(g.members, m)
	}
	if err := g.balance(ctx); err != nil {
		g.Close()
		return nil, err
	}
	return g, nil
}

func startMember(command []string, a GroupArgs) (*member, error) {
	args := append(command[1:len(command):len(command)], a.Dir, strings.Join(a.Addrs, ","), strconv.Itoa(a.Index), strconv.Itoa(a.Shards))
	m := &member{name: fmt.Sprintf("process %d", a.Index), cmd: exec.Command(command[0], args...), log: a.Dir + ".log"}
	log, err := os.Create(m.log)
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	defer log.Close() // the child has its own descriptor
	m.cmd.Stderr = log
	if m.in, err = m.cmd.StdinPipe(); err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	out, err := m.cmd.StdoutPipe()
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	m.out = json.NewDecoder(out)
	if err := m.cmd.Start(); err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	return m, nil
}

// request sends a command to the process and waits for the response. If ctx is done first, it kills the
// process, because a late response would be mistaken for the response to the next command.
func (m *member) request(ctx context.Context, command groupCommand) (groupResponse, error) {
	var resp groupResponse
	stop := context.AfterFunc(ctx, func() { _ = m.cmd.Process.Kill() })
	defer stop()
	err := json.NewEncoder(m.in).Encode(command)
	if err == nil {
		err = m.out.Decode(&resp)
	}
	err = cmp.Or(ctx.Err(), err)
	if err == nil && resp.Error != "" {
		err = errors.New(resp.Error)
	}
	if err != nil {
		return resp, fmt.Errorf("bench: %s: %s: %w; end of its log:\n%s", m.name, command.Do, err, proc.LogTail(m.log, 2048))
	}
	return resp, nil
}

// balance waits until every shard has its intended leader.
func (g *Group) balance(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, electWait)
	defer cancel()
	for {
		balanced := 0
		for i, m := range g.members {
			if _, err := m.request(ctx, groupCommand{Do: "balance"}); err != nil {
				return err
			}
			resp, err := m.request(ctx, groupCommand{Do: "leads"})
			if err != nil {
				return err
			}
			for _, shard := range resp.Leads {
				if int(shard)%len(g.members) == i {
					balanced++
				}
			}
		}
		if balanced == g.cfg.Shards {
			return nil
		}
		// Elections and transfers are asynchronous, so poll.
		if !harness.Sleep(ctx, retryPause) {
			return fmt.Errorf("bench: only %d of %d shards have their intended leader after %v", balanced, g.cfg.Shards, electWait)
		}
	}
}

// LoadReport holds the results of [Group.Load].
type LoadReport struct {
	PerSecond float64   `json:"per_second"`
	Latency   Quantiles `json:"latency"`
	CoreMicro float64   `json:"core_us_each"` // CPU per command across all processes, including load generation
}

// Load runs the load, dividing the clients evenly among the processes that lead shards.
func (g *Group) Load(ctx context.Context, spec LoadSpec) (LoadReport, error) {
	var rep LoadReport
	ctx, cancel := context.WithTimeout(ctx, spec.WarmUp+spec.Duration+responseGrace)
	defer cancel()
	loaders := min(g.cfg.Shards, len(g.members))
	if spec.Clients%loaders != 0 {
		return rep, fmt.Errorf("bench: cannot divide %d clients evenly among %d processes", spec.Clients, loaders)
	}
	spec.Clients /= loaders
	responses := make([]groupResponse, len(g.members))
	errs := make([]error, len(g.members))
	var wg sync.WaitGroup
	for i, m := range g.members {
		wg.Go(func() { responses[i], errs[i] = m.request(ctx, groupCommand{Do: "load", Load: &spec}) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return rep, err
	}
	hist := newHistogram()
	var acked int64
	var cpu time.Duration
	for _, resp := range responses {
		if resp.Load == nil {
			return rep, errors.New("bench: a process responded without a result")
		}
		rep.PerSecond += float64(resp.Load.Acked) / resp.Load.Seconds
		acked += resp.Load.Acked
		cpu += resp.Load.CPU
		if len(resp.Load.Hist) == 0 {
			continue
		}
		h, err := hdrhistogram.Decode(resp.Load.Hist)
		if err != nil {
			return rep, fmt.Errorf("bench: histogram: %w", err)
		}
		hist.Merge(h)
	}
	if acked == 0 {
		return rep, errors.New("bench: nothing was acknowledged")
	}
	rep.Latency, rep.CoreMicro = quantilesOf(hist), float64(cpu.Microseconds())/float64(acked)
	return rep, nil
}

// Close stops the processes and deletes their data.
func (g *Group) Close() {
	for _, m := range g.members {
		_ = m.in.Close() // EOF makes the process exit
	}
	for _, m := range g.members {
		t := time.AfterFunc(groupStopTimeout, func() { _ = m.cmd.Process.Kill() })
		_ = m.cmd.Wait() // the results are already collected
		t.Stop()
	}
	_ = os.RemoveAll(g.dir) // best effort
}

package bench

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/quorate/quorate/bench/internal/harness"
)

// Proposer is one process of a replication group: Quorate's raftstore or a library that it is
// compared with.
type Proposer interface {
	// Leads lists the shards this process leads.
	Leads() []uint32
	// Transfer starts moving a shard's leadership to the process with the given index.
	Transfer(shard uint32, to int) error
	// Pipeline returns functions with which a single goroutine proposes commands on a shard. The function
	// propose calls done once for each command; it may retain the commands but must not modify them. Call
	// the function end after the last result.
	Pipeline(shard uint32) (propose func(commands [][]byte, done func(error)), end func())
}

// groupCommand is a command to a process of the group. Commands and responses are JSON lines on its
// standard input and output. The process exits at EOF, so it never outlives its parent.
type groupCommand struct {
	Do   string    `json:"do"` // "leads", "balance" or "load"
	Load *LoadSpec `json:"load,omitempty"`
}

type groupResponse struct {
	Error string      `json:"error,omitempty"`
	Leads []uint32    `json:"leads,omitempty"`
	Load  *loadResult `json:"load,omitempty"`
}

// LoadSpec describes the closed-loop load that one process puts on the shards it leads.
type LoadSpec struct {
	Clients      int `json:"clients"` // proposing goroutines, spread across the shards
	Depth        int `json:"depth"`   // proposals in flight per client
	Burst        int `json:"burst"`   // maximum proposals per call
	PayloadBytes int `json:"payload_bytes"`
	// FollowUpBytes, if nonzero, is the size of a second proposal that is sent after each proposal commits.
	// The pair counts as one operation.
	FollowUpBytes int           `json:"follow_up_bytes,omitempty"`
	Profile       string        `json:"profile,omitempty"` // directory for each process's CPU profile
	WarmUp        time.Duration `json:"warm_up_ns"`
	Duration      time.Duration `json:"duration_ns"`
}

// Limits of a LoadSpec.
const (
	maxClients = 256 // each client has its own histogram
	maxDepth   = 1 << 16
)

func (s LoadSpec) validate() error {
	return errors.Join(within("clients", s.Clients, 1, maxClients), within("depth", s.Depth, 1, maxDepth), within("burst", s.Burst, 1, s.Depth),
		within("payload", s.PayloadBytes, 1, maxPayload), within("follow-up payload", s.FollowUpBytes, 0, maxPayload),
		within("warm-up", s.WarmUp, 0, maxDuration), within("duration", s.Duration, 1, maxDuration))
}

type loadResult struct {
	Acked   int64         `json:"acked"` // operations acknowledged during the measured period
	Failed  int64         `json:"failed"`
	Seconds float64       `json:"seconds"`
	CPU     time.Duration `json:"cpu_ns"` // process CPU during the measured period, including load generation
	Hist    []byte        `json:"hist"`   // HDR histogram of latency in microseconds, one sample per burst
}

// ServeProposer reads commands from the benchmark harness and executes them, until its input ends.
func ServeProposer(ctx context.Context, in io.Reader, out io.Writer, index, peers int, p Proposer) error {
	commands := bufio.NewScanner(in)
	enc := json.NewEncoder(out)
	for commands.Scan() {
		var cmd groupCommand
		resp := groupResponse{}
		if err := json.Unmarshal(commands.Bytes(), &cmd); err != nil {
			return fmt.Errorf("bench: command %q: %w", commands.Bytes(), err)
		}
		switch cmd.Do {
		case "leads":
			resp.Leads = p.Leads()
		case "balance":
			for _, shard := range p.Leads() {
				if to := int(shard) % peers; to != index {
					_ = p.Transfer(shard, to) // leadership may have moved; the harness retries
				}
			}
		case "load":
			r, err := generate(ctx, cmd.Load, p)
			if resp.Load = r; err != nil {
				resp.Error = err.Error()
			}
		default:
			resp.Error = "unknown command " + cmd.Do
		}
		if err := enc.Encode(resp); err != nil {
			return fmt.Errorf("bench: %w", err)
		}
	}
	return commands.Err()
}

// generate runs the load on the shards that p leads.
func generate(ctx context.Context, spec *LoadSpec, p Proposer) (*loadResult, error) {
	if spec == nil {
		return nil, errors.New("bench: the load command has no specification")
	}
	if err := spec.validate(); err != nil {
		return nil, err
	}
	led := p.Leads()
	if len(led) == 0 { // a follower still reports its CPU time
		harness.Sleep(ctx, spec.WarmUp)
		defer StartProfile(spec.Profile)()
		cpu := selfCPU()
		harness.Sleep(ctx, spec.Duration)
		return &loadResult{Seconds: spec.Duration.Seconds(), CPU: selfCPU() - cpu}, nil
	}
	l := &load{spec: *spec, began: time.Now(), commands: randomCommands(spec.PayloadBytes, spec.Burst), followUps: randomCommands(spec.FollowUpBytes, 1)}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var clients sync.WaitGroup
	all := make([]*client, spec.Clients)
	for i := range all {
		all[i] = &client{load: l, hist: newHistogram(), tokens: make(chan struct{}, spec.Depth),
			begun: make(chan time.Duration, spec.Depth)}
		clients.Go(func() { all[i].run(ctx, p, led[i%len(led)]) })
	}
	harness.Sleep(ctx, spec.WarmUp)
	defer StartProfile(spec.Profile)()
	from, cpu := l.since(), selfCPU()
	l.from.Store(int64(from))
	awaitSamples(ctx, spec.Duration, func() bool { return l.sampled.Load() || l.err.Load() != nil })
	to := l.since()
	l.to.Store(int64(to))
	r := &loadResult{Seconds: (to - from).Seconds(), CPU: selfCPU() - cpu}
	stop()
	clients.Wait()
	hist := newHistogram()
	for _, c := range all {
		r.Acked += c.acked
		r.Failed += c.failed
		hist.Merge(c.hist)
	}
	var err error
	r.Hist, err = hist.Encode(hdrhistogram.V2CompressedEncodingCookieBase)
	if err == nil && l.err.Load() != nil {
		err = fmt.Errorf("bench: %d proposals failed; first error: %w", r.Failed, *l.err.Load())
	}
	return r, err
}

// load is the state shared by the clients of one load command.
type load struct {
	spec      LoadSpec
	commands  [][]byte
	followUps [][]byte
	began     time.Time
	from, to  atomic.Int64 // measured period, in nanoseconds since l.began; 0 until known
	sampled   atomic.Bool  // a latency was measured
	err       atomic.Pointer[error]
}

func (l *load) since() time.Duration { return time.Since(l.began) }

// distinctCommands is the number of distinct commands. At 128 bytes each they total 512 KiB, which
// exceeds the compression window of every measured store.
const distinctCommands = 4096

// randomCommands returns incompressible commands. The first ones are repeated at the end so that any burst
// is a contiguous slice.
func randomCommands(size, burst int) [][]byte {
	if size == 0 {
		return nil
	}
	random := rand.NewChaCha8([32]byte{1})
	all := make([][]byte, distinctCommands, distinctCommands+burst)
	for i := range all {
		all[i] = make([]byte, size)
		_, _ = random.Read(all[i]) // never fails
	}
	for i := range burst {
		all = append(all, all[i%distinctCommands])
	}
	return all
}

// client keeps up to Depth proposals in flight on one shard.
type client struct {
	load   *load
	tokens chan struct{}      // one per proposal in flight
	begun  chan time.Duration // start times of operations that await their follow-up
	mu     sync.Mutex         // results may arrive on several goroutines
	hist   *hdrhistogram.Histogram
	acked  int64
	failed int64
}

func (c *client) run(ctx context.Context, p Proposer, shard uint32) {
	propose, end := p.Pipeline(shard)
	defer end()
	at := 0 // index into the commands
	burst := func(of [][]byte, n int) [][]byte {
		at = (at + n) % distinctCommands
		return of[at : at+n]
	}
	held := 0 // tokens reclaimed at shutdown
	defer func() {
		for ; held < cap(c.tokens); held++ { // wait for outstanding results
			select {
			case c.tokens <- struct{}{}:
			case <-c.begun: // skip the follow-up; the operation is not counted
				<-c.tokens
				held--
			}
		}
	}()
	for {
		select {
		case start := <-c.begun:
			propose(burst(c.load.followUps, 1), c.onResult(start, 1, true))
			continue
		default:
		}
		select {
		case start := <-c.begun:
			propose(burst(c.load.followUps, 1), c.onResult(start, 1, true))
		case c.tokens <- struct{}{}:
			n := 1
		more:
			for ; n < c.load.spec.Burst; n++ {
				select {
				case c.tokens <- struct{}{}:
				default:
					break more
				}
			}
			propose(burst(c.load.commands, n), c.onResult(c.load.since(), n, len(c.load.followUps) == 0))
		case <-ctx.Done():
			return
		}
		if c.load.err.Load() != nil {
			return
		}
	}
}

// onResult returns the result callback for a burst of n proposals that was sent at the time start. If last
// is true, the proposals need no follow-up.
func (c *client) onResult(start time.Duration, n int, last bool) func(error) {
	l := c.load
	return func(err error) {
		now := l.since()
		from, to := time.Duration(l.from.Load()), time.Duration(l.to.Load())
		c.mu.Lock()
		n--
		switch {
		case err != nil:
			c.failed++
			l.err.CompareAndSwap(nil, &err)
		case last && from > 0 && now >= from && (to == 0 || now < to):
			c.acked++
			if n == 0 && start >= from {
				l.sampled.Store(true)
				observe(c.hist, now-start)
			}
		}
		c.mu.Unlock()
		if err == nil && !last {
			c.begun <- start // never blocks: its capacity is Depth
			return
		}
		<-c.tokens
	}
}

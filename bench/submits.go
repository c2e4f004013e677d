package bench

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// SubmitsConfig configures [Submits]. Zero fields take their defaults.
type SubmitsConfig struct {
	Binary   string        // quorate executable for the nodes; default is the current one
	Duration time.Duration // measured period after WarmUp; default 5 s
	WarmUp   time.Duration // default 2 s
	// Connections is the number of callers, spread across the nodes, each with one request in
	// flight. The default is 64 and the maximum 4096.
	Connections int
	// Batch is the number of tasks per request. The default is 1 and the maximum 1024.
	Batch int
	// PayloadBytes is the size of a task's input. The default is 128 and the maximum 64 KiB.
	PayloadBytes int
	// Via selects the transport. With "http" (default), each caller has its own connection. With
	// "stream" or "line", a node's callers share one Submitter.
	Via     string
	Profile string // optional directory for the nodes' CPU profiles
	JSON    bool
	Out     io.Writer
}

// SubmitsReport holds the results of one run. No agents are connected. A task is acknowledged after
// a quorum fsync.
type SubmitsReport struct {
	Via                 string    `json:"via"`
	Connections         int       `json:"connections"`
	Batch               int       `json:"batch"`
	PayloadBytes        int       `json:"payload_bytes"`
	Seconds             float64   `json:"duration_seconds"`
	Acknowledged        int64     `json:"acknowledged"`
	PerSecond           float64   `json:"submits_per_second"`
	MegabytesPerSecond  float64   `json:"input_mb_per_second"` // 10^6 bytes of input
	Latency             Quantiles `json:"sent_to_acknowledged"`
	NodesCoreMicros     float64   `json:"nodes_core_us_per_submit"`
	GeneratorCoreMicros float64   `json:"generator_core_us_per_submit"`
	Cores               int       `json:"cores"`
	Refused             int64     `json:"refused_or_lost"`
}

func (c SubmitsConfig) withDefaults() (SubmitsConfig, error) {
	c.Duration, c.WarmUp = cmp.Or(c.Duration, 5*time.Second), cmp.Or(c.WarmUp, 2*time.Second)
	c.Connections, c.Batch = cmp.Or(c.Connections, 64), cmp.Or(c.Batch, 1)
	c.PayloadBytes, c.Via = cmp.Or(c.PayloadBytes, 128), cmp.Or(c.Via, ViaHTTP)
	if c.Out == nil {
		c.Out = io.Discard
	}
	var errs []error
	within := func(name string, v, lo, hi int) {
		if v < lo || v > hi {
			errs = append(errs, fmt.Errorf("bench: submits: %s %d: want %d to %d", name, v, lo, hi))
		}
	}
	within("connections", c.Connections, 1, maxAgents)
	within("batch", c.Batch, 1, maxBatch)
	within("payload", c.PayloadBytes, minPayload, maxPayload)
	if c.Via != ViaStream && c.Via != ViaLine && c.Via != ViaHTTP {
		errs = append(errs, fmt.Errorf("bench: submits: via %q: want one of %s", c.Via, transportNames))
	}
	if c.Duration < 0 || c.Duration > maxDuration || c.WarmUp < 0 || c.WarmUp > maxDuration {
		errs = append(errs, fmt.Errorf("bench: submits: duration %v, warm-up %v: want up to %v", c.Duration, c.WarmUp, maxDuration))
	}
	return c, errors.Join(errs...)
}

// Submits measures the closed-loop submission throughput of three node processes.
func Submits(ctx context.Context, cfg SubmitsConfig) (SubmitsReport, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return SubmitsReport{}, err
	}
	return report(ctx, proc.Config{Binary: cfg.Binary, Shards: -1}, cfg.Profile, cfg.Out, cfg.JSON, func(c *callers) (SubmitsReport, error) {
		return (&submits{cfg: cfg, callers: c}).run(ctx)
	})
}

// submits is the state shared by the callers of one run.
type submits struct {
	*callers
	cfg  SubmitsConfig
	lag  latencies // from sent to acknowledged
	last struct {
		sync.Mutex
		err error // most recent rejection
	}
}

// submitFunc submits a batch and returns the number of tasks accepted.
type submitFunc func(ctx context.Context, specs []api.TaskSpec) (taken int, err error)

func (m *submits) run(ctx context.Context) (SubmitsReport, error) {
	work, stop := context.WithCancel(ctx)
	defer stop()
	call, shut, err := m.connect()
	if err != nil {
		return SubmitsReport{}, err
	}
	var callers sync.WaitGroup
	for i := range m.cfg.Connections {
		callers.Go(func() { m.caller(work, call[i]) })
	}
	got, err := m.measure(ctx, m.cfg.WarmUp, m.cfg.Duration, &m.lag)
	stop()
	callers.Wait()
	shut()
	if err != nil {
		return SubmitsReport{}, err
	}
	if got.completed == 0 {
		return SubmitsReport{}, fmt.Errorf("bench: submits: nothing was acknowledged: %w", m.last.err)
	}
	return SubmitsReport{Via: m.cfg.Via, Connections: m.cfg.Connections, Batch: m.cfg.Batch, PayloadBytes: m.cfg.PayloadBytes, Seconds: got.seconds,
		Acknowledged: got.completed, PerSecond: got.perSecond, MegabytesPerSecond: got.perSecond * float64(m.cfg.PayloadBytes) / 1e6,
		Latency: m.lag.quantiles(), NodesCoreMicros: got.nodesMicros, GeneratorCoreMicros: got.generatorMicros,
		Cores: runtime.NumCPU(), Refused: m.refused.Load()}, nil
}

// connect returns a submit function for each caller, and a function that closes all connections.
func (m *submits) connect() (call []submitFunc, shut func(), err error) {
	var ends []func()
	shut = func() {
		for _, end := range ends {
			end()
		}
	}
	urls := m.cluster.URLs()
	if m.cfg.Via == ViaHTTP {
		for i := range m.cfg.Connections {
			c := &plainConn{addr: strings.TrimPrefix(urls[i%len(urls)], "http://")}
			ends = append(ends, c.close)
			call = append(call, c.submit)
		}
		return call, shut, nil
	}
	var shared []*qclient.Submitter
	for i := range urls {
		c, err := qclient.New(qclient.Config{URLs: startingAt(urls, i), Actor: fmt.Sprint("bench-", i), Lines: m.cfg.Via == ViaLine})
		if err != nil {
			shut()
			return nil, nil, fmt.Errorf("bench: %w", err)
		}
		s := c.Submitter()
		ends = append(ends, func() { s.Close(); c.Close() })
		shared = append(shared, s)
	}
	for i := range m.cfg.Connections {
		call = append(call, func(ctx context.Context, specs []api.TaskSpec) (taken int, err error) {
			verdicts, err := shared[i%len(shared)].Submit(ctx, specs)
			for _, v := range verdicts {
				if v.Error == nil {
					taken++
				} else {
					err = v.Error
				}
			}
			return taken, err
		})
	}
	return call, shut, nil
}

// caller submits batches sequentially until ctx is done.
func (m *submits) caller(ctx context.Context, submit submitFunc) {
	action, target, _ := api.SplitCapability(unservedCapability)
	specs, due := make([]api.TaskSpec, m.cfg.Batch), make([]time.Duration, m.cfg.Batch)
	for ctx.Err() == nil {
		first := m.next.Add(int64(len(specs))) - int64(len(specs))
		now := m.since()
		for i := range specs {
			due[i] = now
			specs[i] = api.TaskSpec{Action: action, Target: target, IdempotencyKey: "s" + strconv.FormatInt(first+int64(i), 36),
				Input: encodeInput(first+int64(i), now, m.cfg.PayloadBytes)}
		}
		taken, err := submit(ctx, specs)
		if ctx.Err() != nil {
			return
		}
		m.done.Add(int64(taken))
		m.record(&m.lag, due[:taken])
		if taken < len(specs) {
			m.refused.Add(int64(len(specs) - taken))
			m.last.Lock()
			m.last.err = err
			m.last.Unlock()
			pause(ctx, retryPause)
		}
	}
}

// plainConn is an HTTP/1.1 connection with one request in flight. It avoids the CPU cost of the
// net/http client, because the generator shares cores with the nodes.
type plainConn struct {
	addr string
	conn net.Conn
	in   *bufio.Reader
	out  []byte
}

func (c *plainConn) close() {
	if c.conn != nil {
		_ = c.conn.Close() // all responses have been read
		c.conn = nil
	}
}

// submit sends one task as an object, more as an array.
func (c *plainConn) submit(ctx context.Context, specs []api.TaskSpec) (taken int, err error) {
	if len(specs) == 1 {
		_, err := c.post(ctx, "/v1/tasks", specs[0])
		if err != nil {
			return 0, err
		}
		return 1, nil
	}
	b, err := c.post(ctx, "/v1/tasks", specs)
	if err != nil {
		return 0, err
	}
	var out struct {
		Tasks []api.SubmitVerdict `json:"tasks"`
	}
	if err := json.Unmarshal(b, &out); err != nil {
		return 0, fmt.Errorf("bench: %w", err)
	}
	var last error
	for _, v := range out.Tasks {
		if v.Error == nil {
			taken++
		} else {
			last = v.Error
		}
	}
	return taken, last
}

// post sends v as JSON and returns the response body.
func (c *plainConn) post(ctx context.Context, path string, v any) (answer []byte, err error) {
	body, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	if c.conn == nil {
		conn, err := (&net.Dialer{Timeout: callTimeout}).DialContext(ctx, "tcp", c.addr)
		if err != nil {
			return nil, err
		}
		c.conn, c.in = conn, bufio.NewReader(conn)
	}
	conn := c.conn // c.conn may be nil by the time ctx is done
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	c.out = fmt.Appendf(c.out[:0], "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n", path, c.addr, len(body))
	c.out = append(c.out, body...)
	_ = c.conn.SetDeadline(time.Now().Add(callTimeout)) // fails only on a closed connection
	if _, err = c.conn.Write(c.out); err == nil {
		answer, err = c.answer()
	}
	if err != nil && !errors.As(err, new(*api.Error)) {
		c.close()
	}
	return answer, err
}

func (c *plainConn) answer() ([]byte, error) {
	r, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(r.Body)
	_ = r.Body.Close() // fully read
	if err == nil && r.StatusCode/100 != 2 {
		e := new(api.Error)
		if json.Unmarshal(b, e) != nil || e.Code == "" {
			return nil, fmt.Errorf("bench: %s: %.200s", r.Status, b)
		}
		return nil, e
	}
	return b, err
}

func (r SubmitsReport) print(out io.Writer) {
	fmt.Fprintf(out, "three nodes, every submit fsynced on a quorum before it is acknowledged; %s, %d callers, %d per request, %d B inputs; %d cores\n",
		r.Via, r.Connections, r.Batch, r.PayloadBytes, r.Cores)
	fmt.Fprintf(out, "  submits               %.0f /s (%d in %.1f s), %.1f MB/s of input\n", r.PerSecond, r.Acknowledged, r.Seconds, r.MegabytesPerSecond)
	l := r.Latency
	fmt.Fprintf(out, "  acknowledged          p50 %.2f  p99 %.2f  p99.9 %.2f  max %.1f ms after it was sent\n", l.P50Millis, l.P99Millis, l.P999Millis, l.MaxMillis)
	fmt.Fprintf(out, "  CPU per submit        nodes %.1f core-µs, generator %.1f core-µs\n", r.NodesCoreMicros, r.GeneratorCoreMicros)
	if r.Refused > 0 {
		fmt.Fprintf(out, "  refused or lost       %d\n", r.Refused)
	}
}

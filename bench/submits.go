package bench

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// SubmitsConfig configures [Submits]. Zero fields take their defaults.
type SubmitsConfig struct {
	Binary   string        // quorate executable for the nodes; default is the running executable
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
	return c, errors.Join(within("connections", c.Connections, 1, maxAgents), within("batch", c.Batch, 1, maxBatch),
		within("payload", c.PayloadBytes, minPayload, maxPayload), checkVia(c.Via), checkPeriods(c.Duration, c.WarmUp))
}

// Submits measures the closed-loop submission throughput of three node processes.
func Submits(ctx context.Context, cfg SubmitsConfig) (SubmitsReport, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return SubmitsReport{}, err
	}
	return onNodes(ctx, proc.Config{Binary: cfg.Binary, Shards: -1}, output{cfg.Profile, cfg.JSON, cfg.Out}, func(cluster *proc.Cluster) (SubmitsReport, error) {
		var submitters []batchSubmitter // callers share these if there are fewer submitters than callers
		if cfg.Via == ViaHTTP {
			for i := range cfg.Connections {
				conn := newPlainConn(cluster, i)
				defer conn.close()
				submitters = append(submitters, conn)
			}
		} else {
			clients, err := dial(cluster, len(cluster.Nodes()), qclient.Config{Actor: "bench", Lines: cfg.Via == ViaLine})
			if err != nil {
				return SubmitsReport{}, err
			}
			defer clients.close()
			for _, c := range clients {
				s := c.Submitter()
				defer s.Close()
				submitters = append(submitters, s)
			}
		}
		m := newCallers(cluster)
		got, err := m.run(ctx, cfg.Connections, cfg.WarmUp, cfg.Duration, func(ctx context.Context, i int) { m.submitBatches(ctx, cfg, submitters[i%len(submitters)]) })
		return SubmitsReport{Via: cfg.Via, Connections: cfg.Connections, Batch: cfg.Batch, PayloadBytes: cfg.PayloadBytes, Seconds: got.seconds,
			Acknowledged: got.completed, PerSecond: got.perSecond, MegabytesPerSecond: got.perSecond * float64(cfg.PayloadBytes) / 1e6,
			Latency: m.endLag.quantiles(), NodesCoreMicros: got.nodesMicros, GeneratorCoreMicros: got.generatorMicros,
			Cores: runtime.NumCPU(), Refused: m.refused.Load()}, err
	})
}

// batchSubmitter is a stream or a plain connection.
type batchSubmitter interface {
	Submit(ctx context.Context, specs []api.TaskSpec) ([]api.SubmitVerdict, error)
}

// submitBatches submits batches in a loop until ctx is done.
func (c *callers) submitBatches(ctx context.Context, cfg SubmitsConfig, s batchSubmitter) {
	specs := make([]api.TaskSpec, cfg.Batch)
	c.closedLoop(ctx, cfg.Batch, func(first int64, now time.Duration) (int, error) {
		return submitUnserved(ctx, s, specs, "s", first, now, cfg.PayloadBytes)
	})
}

// submitUnserved fills specs with tasks that no agent can run and submits them. The argument first is the
// first task's sequence number. It returns the number of accepted tasks and the last rejection.
func submitUnserved(ctx context.Context, s batchSubmitter, specs []api.TaskSpec, keyPrefix string, first int64, due time.Duration, size int) (accepted int, err error) {
	action, target, _ := api.SplitCapability(unservedCapability)
	for i := range specs {
		seq := first + int64(i)
		specs[i] = api.TaskSpec{Action: action, Target: target, IdempotencyKey: keyPrefix + strconv.FormatInt(seq, 36), Input: encodeInput(seq, due, size)}
	}
	verdicts, err := s.Submit(ctx, specs)
	for _, v := range verdicts {
		if v.Error == nil {
			accepted++
		} else {
			err = v.Error
		}
	}
	return accepted, err
}

// plainConn is an HTTP/1.1 connection with one request in flight. It avoids the CPU cost of the
// net/http client, because the generator shares cores with the nodes.
type plainConn struct {
	addr   string
	tls    *tls.Config // nil for plain TCP
	header string      // additional header lines, each ending in CRLF
	conn   net.Conn
	in     *bufio.Reader
	out    []byte
}

// newPlainConn returns a connection to the i-th node. It dials on first use.
func newPlainConn(cluster *proc.Cluster, i int) *plainConn {
	return &plainConn{addr: cluster.Nodes()[i%len(cluster.Nodes())].API}
}

func (c *plainConn) close() {
	if c.conn != nil {
		_ = c.conn.Close() // all responses have been read
		c.conn = nil
	}
}

// Submit sends a single task as an object, and several as an array. The response for a single task
// is not decoded, so its verdict is empty.
func (c *plainConn) Submit(ctx context.Context, specs []api.TaskSpec) ([]api.SubmitVerdict, error) {
	if len(specs) == 1 {
		if err := c.post(ctx, "/v1/tasks", specs[0], nil); err != nil {
			return nil, err
		}
		return oneAccepted, nil
	}
	var out struct {
		Tasks []api.SubmitVerdict `json:"tasks"`
	}
	err := c.post(ctx, "/v1/tasks", specs, &out)
	return out.Tasks, err
}

var oneAccepted = make([]api.SubmitVerdict, 1)

// post sends a request with the JSON body in. If out is not nil, it decodes the response into out.
func (c *plainConn) post(ctx context.Context, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	if c.conn == nil {
		dialer := &net.Dialer{Timeout: callTimeout}
		dial := dialer.DialContext
		if c.tls != nil {
			dial = (&tls.Dialer{NetDialer: dialer, Config: c.tls}).DialContext
		}
		if c.conn, err = dial(ctx, "tcp", c.addr); err != nil {
			return err
		}
		c.in = bufio.NewReader(c.conn)
	}
	conn := c.conn // c.conn may be nil by the time ctx is done
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	c.out = fmt.Appendf(c.out[:0], "POST %s HTTP/1.1\r\nHost: %s\r\n%sContent-Type: application/json\r\nContent-Length: %d\r\n\r\n", path, c.addr, c.header, len(body))
	c.out = append(c.out, body...)
	_ = c.conn.SetDeadline(time.Now().Add(callTimeout)) // fails only on a closed connection
	if _, err = c.conn.Write(c.out); err == nil {
		err = c.readResponse(out)
	}
	if err != nil && !errors.As(err, new(*api.Error)) {
		c.close()
	}
	return err
}

func (c *plainConn) readResponse(out any) error {
	r, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return err
	}
	b, err := io.ReadAll(r.Body)
	_ = r.Body.Close() // fully read
	if err == nil && r.StatusCode/100 != 2 {
		e := new(api.Error)
		if json.Unmarshal(b, e) != nil || e.Code == "" {
			return fmt.Errorf("bench: %s: %.200s", r.Status, b)
		}
		return e
	}
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(b, out)
}

func (r SubmitsReport) print(out io.Writer) {
	fmt.Fprintf(out, "three nodes, every submit fsynced on a quorum before it is acknowledged; %s, %d callers, %d per request, %d B inputs; %d cores\n",
		r.Via, r.Connections, r.Batch, r.PayloadBytes, r.Cores)
	fmt.Fprintf(out, "  submits               %.0f /s (%d in %.1f s), %.1f MB/s of input\n", r.PerSecond, r.Acknowledged, r.Seconds, r.MegabytesPerSecond)
	r.Latency.printSinceSent(out, "acknowledged")
	printCost(out, "submit", r.NodesCoreMicros, r.GeneratorCoreMicros, r.Refused)
}

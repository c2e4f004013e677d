package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// CallsConfig configures [Calls]. Zero fields take their defaults.
type CallsConfig struct {
	Binary      string        // quorate executable; default is the current one
	Duration    time.Duration // length of the throughput phase and of the latency phase; default 5 s
	Connections int           // concurrent callers; default 64, at most 4096
	Streams     int           // concurrent streams; default 1000, at most 4096
	Profile     string        // directory for the node's CPU profile
	JSON        bool
	Out         io.Writer
}

// CallsReport holds the overhead of calling a service through a node's credential proxy. The caller
// and the service run in this process, and the caller connects to the node over TLS.
type CallsReport struct {
	PerSecond           float64 `json:"calls_per_second"`
	Connections         int     `json:"connections"`
	NodeCoreMicros      float64 `json:"node_core_us_per_call"`
	GeneratorCoreMicros float64 `json:"generator_core_us_per_call"`
	DirectMillis        float64 `json:"direct_p50_ms"`
	ThroughMillis       float64 `json:"through_p50_ms"`
	AddedMillis         float64 `json:"added_p50_ms"`
	Streams             int     `json:"streams"`
	StreamsMiB          float64 `json:"streams_rss_mib"` // growth of the node's RSS
	Made                int64   `json:"calls_made"`
	Recorded            uint64  `json:"calls_recorded"` // in the audit log
}

// calls is the state of one run.
type calls struct {
	cfg     CallsConfig
	cluster *proc.Cluster
	admin   *qclient.Client
	service *http.Server
	direct  string // URL of the service
	through string // URL of the service through the proxy
	token   string
	http    *http.Client
	made    atomic.Int64
}

// Calls benchmarks the credential proxy of a single node.
func Calls(ctx context.Context, cfg CallsConfig) (r CallsReport, err error) {
	cfg.Duration, cfg.Connections, cfg.Streams = cmp.Or(cfg.Duration, 5*time.Second), cmp.Or(cfg.Connections, 64), cmp.Or(cfg.Streams, 1000)
	if cfg.Duration < 0 || cfg.Duration > maxDuration || cfg.Connections < 1 || cfg.Connections > maxAgents || cfg.Streams < 1 || cfg.Streams > maxAgents {
		return r, fmt.Errorf("bench: calls: duration %v, %d connections, %d streams: duration must be at most %v, and the counts 1 to %d", cfg.Duration, cfg.Connections, cfg.Streams, maxDuration, maxAgents)
	}
	var args []string
	if cfg.Profile != "" {
		args = []string{"--profile", cfg.Profile}
	}
	m := &calls{cfg: cfg}
	if m.cluster, err = proc.Start(ctx, proc.Config{Binary: cfg.Binary, Nodes: 1, Shards: 1, Secure: true, Args: args}); err != nil {
		return r, fmt.Errorf("bench: %w", err)
	}
	defer m.cluster.Close()
	if err := m.prepare(ctx); err != nil {
		return r, err
	}
	defer m.service.Close()
	defer m.admin.Close()
	r.Streams, r.Connections = cfg.Streams, cfg.Connections
	if r.StreamsMiB, err = m.streams(ctx); err == nil {
		err = m.measureLatency(ctx, &r)
	}
	if err == nil {
		err = m.measureThroughput(ctx, &r)
	}
	if err == nil {
		r.Made = m.made.Load()
		r.Recorded, err = m.recorded(ctx)
	}
	if err == nil && cfg.Profile != "" {
		err = m.cluster.Stop(ctx) // the node writes its profile at shutdown
	}
	if err != nil || cfg.Out == nil {
		return r, err
	}
	return r, r.print(cfg)
}

// mockResponse is the mock service's response body.
const mockResponse = `{"model":"none","content":[{"type":"text","text":"There is nothing to say."}],"usage":{"input_tokens":1000,"output_tokens":100}}`

// prepare starts the mock service and creates a credential and an agent token.
func (m *calls) prepare(ctx context.Context) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/messages", func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // a truncated request also fails the response
		w.Header()["Content-Type"] = []string{"application/json"}
		_, _ = io.WriteString(w, mockResponse)
	})
	mux.HandleFunc("POST /v1/stream", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		for {
			_, _ = io.WriteString(w, "data: {\"type\":\"content_block_delta\",\"delta\":{\"text\":\"word\"},\"usage\":{\"output_tokens\":1}}\n\n")
			if http.NewResponseController(w).Flush() != nil || !pause(r.Context(), time.Second) {
				return
			}
		}
	})
	m.service = &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}
	go m.service.Serve(l) //nolint:errcheck // ends with the run
	at := "http://" + l.Addr().String()
	admin, err := m.cluster.Client(ctx, "bench-admin", api.RoleAdmin)
	if err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	if m.admin, err = qclient.New(admin); err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	if _, err := m.admin.PutCredential(ctx, api.NewCredential{Name: "models", Origin: at, Header: "x-api-key: @-", Secret: "bench-has-no-secret", Allow: []string{"POST /v1/**"}, While: api.WhileRegistered}); err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	t, err := m.admin.CreateToken(ctx, api.NewToken{Name: "bench", Roles: []string{api.RoleAgent}, Agents: []string{"bench*"}})
	if err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	m.token, m.direct, m.through = t.Token, at, m.cluster.Nodes()[0].URL()+"/v1/proxy/models"
	m.http = &http.Client{Transport: &http.Transport{TLSClientConfig: admin.TLS, MaxIdleConnsPerHost: maxAgents, DisableCompression: true}}
	return nil
}

const mockRequest = `{"model":"none","messages":[{"role":"user","content":"Is there anything to say?"}]}`

// send makes a call and returns the response. The caller must close the body.
func (m *calls) send(ctx context.Context, url string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(mockRequest))
	if err != nil {
		return nil, err
	}
	r.Header["X-Api-Key"], r.Header["Content-Type"] = []string{m.token}, []string{"application/json"}
	resp, err := m.http.Do(r)
	if err == nil && resp.StatusCode != http.StatusOK {
		b, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
		err = fmt.Errorf("%s: %s", resp.Status, b)
		resp.Body.Close()
	}
	return resp, err
}

func (m *calls) call(ctx context.Context, base string) error {
	resp, err := m.send(ctx, base+"/v1/messages")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	n, err := io.Copy(io.Discard, resp.Body)
	if err == nil && int(n) != len(mockResponse) {
		err = errors.New("unexpected response body")
	}
	if base == m.through {
		m.made.Add(1)
	}
	return err
}

// streams opens all streams, each with one event per second, and returns the growth of the node's
// RSS.
func (m *calls) streams(ctx context.Context) (mib float64, err error) {
	for range 100 { // warm up, to exclude one-time allocations
		if err := m.call(ctx, m.through); err != nil {
			return 0, fmt.Errorf("bench: calls: %w", err)
		}
	}
	node := m.cluster.Nodes()[0].Process()
	before, err := node.RSS()
	if err != nil {
		return 0, fmt.Errorf("bench: %w", err)
	}
	open, stop := context.WithCancel(ctx)
	defer stop()
	var list sync.WaitGroup
	failed := make(chan error, m.cfg.Streams)
	for i := 0; i < m.cfg.Streams; i += m.cfg.Connections {
		var begun sync.WaitGroup
		for range min(m.cfg.Connections, m.cfg.Streams-i) {
			begun.Add(1)
			list.Go(func() {
				resp, err := m.send(open, m.through+"/v1/stream")
				begun.Done()
				if err != nil {
					failed <- err
					return
				}
				defer resp.Body.Close()
				_, _ = io.Copy(io.Discard, resp.Body) // ends with stop
			})
		}
		begun.Wait()
	}
	pause(ctx, 3*time.Second) // let every stream carry some events
	after, err := node.RSS()
	stop()
	list.Wait()
	m.made.Add(int64(m.cfg.Streams))
	select {
	case err := <-failed:
		return 0, fmt.Errorf("bench: calls: stream failed: %w", err)
	default:
	}
	return float64(after-before) / (1 << 20), err
}

// measureLatency measures the latency of sequential calls, alternating between direct and proxied.
func (m *calls) measureLatency(ctx context.Context, r *CallsReport) error {
	took := map[string][]time.Duration{}
	for end := time.Now().Add(m.cfg.Duration); time.Now().Before(end); {
		for _, base := range []string{m.direct, m.through} {
			start := time.Now()
			if err := m.call(ctx, base); err != nil {
				return fmt.Errorf("bench: calls: %w", err)
			}
			took[base] = append(took[base], time.Since(start))
		}
	}
	middle := func(list []time.Duration) float64 {
		slices.Sort(list)
		return float64(list[len(list)/2].Microseconds()) / 1e3
	}
	r.DirectMillis, r.ThroughMillis = middle(took[m.direct]), middle(took[m.through])
	r.AddedMillis = r.ThroughMillis - r.DirectMillis
	return nil
}

// measureThroughput measures throughput with all callers in a closed loop.
func (m *calls) measureThroughput(ctx context.Context, r *CallsReport) error {
	work, stop := context.WithCancel(ctx)
	defer stop()
	var callers sync.WaitGroup
	failed := make(chan error, m.cfg.Connections)
	for range m.cfg.Connections {
		callers.Go(func() {
			for work.Err() == nil {
				if err := m.call(ctx, m.through); err != nil {
					failed <- err
					return
				}
			}
		})
	}
	defer callers.Wait()
	defer stop()
	pause(ctx, time.Second)
	before, err := cpus(m.cluster)
	if err != nil {
		return err
	}
	start, count, self := time.Now(), m.made.Load(), selfCPU()
	select {
	case err := <-failed:
		return fmt.Errorf("bench: calls: %w", err)
	case <-time.After(m.cfg.Duration):
	}
	after, err := cpus(m.cluster)
	if err != nil {
		return err
	}
	n := float64(m.made.Load() - count)
	r.PerSecond = n / time.Since(start).Seconds()
	r.NodeCoreMicros, r.GeneratorCoreMicros = float64((after[0]-before[0]).Microseconds())/n, float64((selfCPU()-self).Microseconds())/n
	return nil
}

// recorded waits up to a minute for all calls to reach the audit log, and returns the recorded
// count.
func (m *calls) recorded(ctx context.Context) (uint64, error) {
	for end := time.Now().Add(time.Minute); ; pause(ctx, time.Second/2) {
		l, err := m.admin.Costs(ctx, api.CostFilter{})
		if err != nil || l.Total.Calls >= uint64(m.made.Load()) || time.Now().After(end) {
			return l.Total.Calls, err
		}
	}
}

func (r CallsReport) print(cfg CallsConfig) error {
	if cfg.JSON {
		return encode(cfg.Out, r)
	}
	fmt.Fprintf(cfg.Out, "credential proxy on one node; the caller and the service share a process, and the caller uses TLS\n")
	fmt.Fprintf(cfg.Out, "  %.0f calls/s over %d connections; node %.0f, caller and service %.0f core-µs each\n", r.PerSecond, r.Connections, r.NodeCoreMicros, r.GeneratorCoreMicros)
	fmt.Fprintf(cfg.Out, "  sequential calls, p50: %.2f ms direct, %.2f ms through the node: %.2f ms added\n", r.DirectMillis, r.ThroughMillis, r.AddedMillis)
	fmt.Fprintf(cfg.Out, "  %d open streams take %.1f MiB of the node's memory\n", r.Streams, r.StreamsMiB)
	fmt.Fprintf(cfg.Out, "  the audit log has %d of %d calls\n", r.Recorded, r.Made)
	return nil
}

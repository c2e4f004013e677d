package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
)

// CallsConfig configures [Calls]. Zero fields take their defaults.
type CallsConfig struct {
	Binary      string        // quorate executable; default is the running executable
	Duration    time.Duration // length of the throughput phase and of the latency phase; default 5 s
	Connections int           // concurrent callers; default 64, at most 4096
	Streams     int           // concurrent streams; default 1000, at most 4096
	Customers   int           // customers that the calls name in turn, under one budget for each; at most 200,000
	Profile     string        // directory for the node's CPU profile
	JSON        bool
	Out         io.Writer
}

// CallsReport holds the overhead of calling a service through a node's credential proxy. The caller
// and the service run in this process, and the caller connects to the node over TLS.
type CallsReport struct {
	PerSecond           float64 `json:"calls_per_second"`
	Connections         int     `json:"connections"`
	Customers           int     `json:"customers,omitempty"`
	FirstPerSecond      float64 `json:"first_calls_per_second,omitempty"` // while every call is a customer's first
	NodeCoreMicros      float64 `json:"node_core_us_per_call"`
	GeneratorCoreMicros float64 `json:"generator_core_us_per_call"`
	DirectMillis        float64 `json:"direct_p50_ms"`
	ThroughMillis       float64 `json:"through_p50_ms"`
	AddedMillis         float64 `json:"added_p50_ms"`
	Streams             int     `json:"streams"`
	StreamsMiB          float64 `json:"streams_rss_mib"` // growth of the node's RSS
	Made                int64   `json:"calls_made"`
	Recorded            uint64  `json:"calls_recorded"` // calls found in the audit log
	Money               float64 `json:"money_recorded"` // their cost
}

// calls is the state of one run.
type calls struct {
	*Meter  // counts the calls through the proxy
	cfg     CallsConfig
	cluster *proc.Cluster
	direct  string // URL of the service
	through string // URL of the service through the proxy
	token   string
	http    *http.Client
	sent    atomic.Int64 // calls that have named a customer
}

const maxCustomers = 200_000

// Calls benchmarks the credential proxy of a single node.
func Calls(ctx context.Context, cfg CallsConfig) (CallsReport, error) {
	cfg.Duration, cfg.Connections, cfg.Streams = cmp.Or(cfg.Duration, 5*time.Second), cmp.Or(cfg.Connections, 64), cmp.Or(cfg.Streams, 1000)
	if err := errors.Join(within("duration", cfg.Duration, 0, maxDuration), within("connections", cfg.Connections, 1, maxAgents), within("streams", cfg.Streams, 1, maxAgents),
		within("customers", cfg.Customers, 0, maxCustomers)); err != nil {
		return CallsReport{}, err
	}
	nodes := proc.Config{Binary: cfg.Binary, Nodes: 1, Shards: 1, Secure: true}
	return onNodes(ctx, nodes, output{cfg.Profile, cfg.JSON, cfg.Out}, func(cluster *proc.Cluster) (CallsReport, error) {
		r := CallsReport{Streams: cfg.Streams, Connections: cfg.Connections, Customers: cfg.Customers}
		m := &calls{Meter: NewMeter(MeterConfig{}), cfg: cfg, cluster: cluster}
		if err := m.run(ctx, &r); err != nil {
			return r, fmt.Errorf("bench: calls: %w", err)
		}
		return r, nil
	})
}

// run starts the mock service, creates a credential with built-in prices, a money budget and an agent token, and measures.
func (m *calls) run(ctx context.Context, r *CallsReport) error {
	fixture, err := newProxyFixture(ctx, m.cluster, mockService())
	if err != nil {
		return err
	}
	defer fixture.close()
	admin := fixture.admin
	m.direct, m.through = fixture.origin, m.cluster.Nodes()[0].URL()+"/v1/proxy/models"
	m.http = fixture.http
	if _, err := admin.PutCredential(ctx, api.NewCredential{Name: "models", Origin: m.direct, Header: "x-api-key: @-", Secret: "bench-has-no-secret", Allow: []string{"POST /v1/**"}, While: api.WhileRegistered, Preset: "anthropic"}); err != nil {
		return err
	}
	budget, roles := api.Budget{Name: "models", Credential: "models", Money: 1e6}, []string{api.RoleAgent}
	if m.cfg.Customers > 0 {
		budget.FleetID = api.DefaultFleet
		budget.EachCustomer = true
		roles = append(roles, api.RoleSubmitter)
	}
	if _, err := admin.PutBudget(ctx, budget); err != nil {
		return err
	}
	t, err := admin.CreateToken(ctx, api.NewToken{Name: "bench", Roles: roles, Agents: []string{"bench*"}})
	if err != nil {
		return err
	}
	m.token = t.Token
	for _, phase := range []func(context.Context, *CallsReport) error{m.measureFirstCalls, m.measureStreams, m.measureLatency, m.measureThroughput} {
		if err := phase(ctx, r); err != nil {
			return err
		}
	}
	r.Made = m.completed.Load()
	for end := time.Now().Add(time.Minute); ; harness.Sleep(ctx, time.Second/2) { // calls reach the audit log in batches
		costs, err := admin.Costs(ctx, api.CostFilter{})
		if r.Recorded, r.Money = costs.Total.Calls, costs.Total.Money; err != nil || r.Recorded >= uint64(r.Made) || time.Now().After(end) {
			return err
		}
	}
}

// The bodies of a call: a short conversation of about 4 KB with a tool, and a response of about 1 KB.
var (
	mockText    = strings.Repeat(`The test \"retries\" fails on the second attempt.\n`, 12)
	mockRequest = `{"max_tokens":1024,"system":"` + mockText + `","tools":[{"name":"run","description":"Run a command.","input_schema":{"type":"object",` +
		`"properties":{"command":{"type":"string"}},"required":["command"]}}],"messages":[` +
		strings.Repeat(`{"role":"user","content":[{"type":"text","text":"`+mockText+`"}]},{"role":"assistant","content":"`+mockText+`"},`, 2) +
		`{"role":"user","content":"` + mockText + `"}],"model":"claude-haiku-4-5"}`
	mockResponse = `{"id":"msg_01","type":"message","role":"assistant","model":"claude-haiku-4-5-20251001","content":[{"type":"text","text":"` + mockText + `"}],` +
		`"stop_reason":"end_turn","stop_sequence":null,"usage":{"input_tokens":700,"cache_creation_input_tokens":0,"cache_read_input_tokens":300,` +
		`"cache_creation":{"ephemeral_5m_input_tokens":0,"ephemeral_1h_input_tokens":0},"output_tokens":150,"service_tier":"standard"}}`
)

func mockService() http.Handler {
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
			if http.NewResponseController(w).Flush() != nil || !harness.Sleep(r.Context(), time.Second) {
				return
			}
		}
	})
	return mux
}

// send makes a call and returns the response. The caller must close the body.
func (m *calls) send(ctx context.Context, url string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(mockRequest))
	if err != nil {
		return nil, err
	}
	r.Header["X-Api-Key"], r.Header["Content-Type"] = []string{m.token}, []string{"application/json"}
	if m.cfg.Customers > 0 && strings.HasPrefix(url, m.through) {
		r.Header["X-Quorate-Customer"] = []string{"cus_" + strconv.FormatInt(m.sent.Add(1)%int64(m.cfg.Customers), 10)}
	}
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
		m.completed.Add(1)
	}
	return err
}

// measureFirstCalls makes one call for each customer, which waits for the grant of a share. The later phases therefore
// measure active customers.
func (m *calls) measureFirstCalls(ctx context.Context, r *CallsReport) error {
	if m.cfg.Customers == 0 {
		return nil
	}
	start := time.Now()
	err := harness.ForEach(ctx, m.cfg.Connections, m.cfg.Customers, func(ctx context.Context, _ int) error { return m.call(ctx, m.through) })
	r.FirstPerSecond = float64(m.cfg.Customers) / time.Since(start).Seconds()
	return err
}

// measureStreams opens all streams, each with one event per second, and measures the growth of the
// node's RSS.
func (m *calls) measureStreams(ctx context.Context, r *CallsReport) error {
	for range 100 { // warm up, to exclude one-time allocations
		if err := m.call(ctx, m.through); err != nil {
			return err
		}
	}
	node := m.cluster.Nodes()[0].Process()
	before, err := node.RSS()
	if err != nil {
		return err
	}
	var readers sync.WaitGroup
	defer readers.Wait()
	open, stop := context.WithCancel(ctx)
	defer stop()
	err = harness.ForEach(ctx, m.cfg.Connections, m.cfg.Streams, func(context.Context, int) error {
		resp, err := m.send(open, m.through+"/v1/stream")
		if err != nil {
			return fmt.Errorf("stream failed: %w", err)
		}
		m.completed.Add(1)
		readers.Go(func() {
			defer resp.Body.Close()
			_, _ = io.Copy(io.Discard, resp.Body) // returns when stop is called
		})
		return nil
	})
	if err != nil {
		return err
	}
	harness.Sleep(ctx, 3*time.Second) // let every stream carry some events
	after, err := node.RSS()
	r.StreamsMiB = float64(after-before) / (1 << 20)
	return err
}

// measureLatency measures the latency of sequential calls, alternating between direct and proxied.
func (m *calls) measureLatency(ctx context.Context, r *CallsReport) error {
	took := map[string][]time.Duration{}
	for end := time.Now().Add(m.cfg.Duration); len(took) == 0 || time.Now().Before(end); {
		for _, base := range []string{m.direct, m.through} {
			start := time.Now()
			if err := m.call(ctx, base); err != nil {
				return err
			}
			took[base] = append(took[base], time.Since(start))
		}
	}
	r.DirectMillis, r.ThroughMillis = medianMillis(took[m.direct]), medianMillis(took[m.through])
	r.AddedMillis = r.ThroughMillis - r.DirectMillis
	return nil
}

// measureThroughput measures throughput with all callers in a closed loop.
func (m *calls) measureThroughput(ctx context.Context, r *CallsReport) error {
	work, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var callers sync.WaitGroup
	for range m.cfg.Connections {
		callers.Go(func() {
			for work.Err() == nil {
				if err := m.call(ctx, m.through); err != nil {
					stop(err)
				}
			}
		})
	}
	got, err := m.measure(work, m.cluster.Nodes(), time.Second, m.cfg.Duration, func() bool { return true })
	err = cmp.Or(context.Cause(work), err)
	stop(nil)
	callers.Wait()
	r.PerSecond, r.NodeCoreMicros, r.GeneratorCoreMicros = got.perSecond, got.nodesMicros, got.generatorMicros
	return err
}

func (r CallsReport) print(out io.Writer) {
	fmt.Fprintf(out, "credential proxy on one node; the caller and the service share a process, and the caller uses TLS\n")
	fmt.Fprintf(out, "  model calls under a money budget, with %d bytes in the request and %d in the response\n", len(mockRequest), len(mockResponse))
	if r.Customers > 0 {
		fmt.Fprintf(out, "  the calls name %d customers in turn, and the budget applies to each; their first calls: %.0f calls/s\n", r.Customers, r.FirstPerSecond)
	}
	fmt.Fprintf(out, "  %.0f calls/s over %d connections; node %.0f, caller and service %.0f core-µs each\n", r.PerSecond, r.Connections, r.NodeCoreMicros, r.GeneratorCoreMicros)
	fmt.Fprintf(out, "  sequential calls, p50: %.2f ms direct, %.2f ms through the node: %.2f ms added\n", r.DirectMillis, r.ThroughMillis, r.AddedMillis)
	fmt.Fprintf(out, "  %d open streams take %.1f MiB of the node's memory\n", r.Streams, r.StreamsMiB)
	fmt.Fprintf(out, "  the audit log has %d of %d calls, which cost %.2f\n", r.Recorded, r.Made, r.Money)
}

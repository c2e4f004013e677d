package bench

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// ToolCallsConfig configures [ToolCalls]. Zero fields take their defaults.
type ToolCallsConfig struct {
	Binary   string        // quorate executable; default is the running executable
	Duration time.Duration // length of each of the two measurements; default 5 s
	Profile  string        // directory for the nodes' CPU profiles
	JSON     bool
	Out      io.Writer
}

// ToolLatency holds the median latencies of one tool's sequential calls.
type ToolLatency struct {
	DirectMillis  float64 `json:"direct_p50_ms"`
	ThroughMillis float64 `json:"through_p50_ms"`
	AddedMillis   float64 `json:"added_p50_ms"`
}

// ToolCallsReport holds the overhead of calling an MCP server's tools through the credential proxy of three nodes.
type ToolCallsReport struct {
	Unselected ToolLatency `json:"unselected"` // no rule of the fleet's pack selects the tool
	Checked    ToolLatency `json:"checked"`    // a rule checks the arguments, and its decision is recorded
	Made       int         `json:"calls_made"`
	Completed  int         `json:"actions_completed"`
}

const (
	toolPack = `pack: crm
version: 1.0.0
rules:
  - id: small-refund
    trigger: {verbs: ["crm:refund"]}
    validations: [{field: input.amount, less_than: 100}]
    on_violation: require_approval
    message: a person approves large refunds
`
	toolRequest  = `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":%q,"arguments":{"customer":"c-1042","amount":20}}}`
	toolResponse = `{"jsonrpc":"2.0","id":1,"result":{"content":[{"type":"text","text":"done"}]}}`
)

// toolCalls is the state of one run.
type toolCalls struct {
	duration time.Duration
	direct   string   // URL of the server
	through  []string // its URLs through each node
	header   http.Header
	http     *http.Client
	made     int // calls through the proxy
}

// ToolCalls benchmarks allowed MCP tool calls through the credential proxy. The caller holds a task, and calls the
// three nodes in turn.
func ToolCalls(ctx context.Context, cfg ToolCallsConfig) (ToolCallsReport, error) {
	m := &toolCalls{duration: cmp.Or(cfg.Duration, 5*time.Second)}
	if err := within("duration", m.duration, 0, maxDuration); err != nil {
		return ToolCallsReport{}, err
	}
	nodes := proc.Config{Binary: cfg.Binary, Nodes: 3, Shards: 4, Secure: true}
	return onNodes(ctx, nodes, output{cfg.Profile, cfg.JSON, cfg.Out}, func(cluster *proc.Cluster) (r ToolCallsReport, err error) {
		if err = m.run(ctx, cluster, &r); err != nil {
			err = fmt.Errorf("bench: tool calls: %w", err)
		}
		return r, err
	})
}

func serveMockTool(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body) // a truncated request also fails the response
	w.Header().Set("Content-Type", "application/json")
	_, _ = io.WriteString(w, toolResponse)
}

func (m *toolCalls) run(ctx context.Context, cluster *proc.Cluster, r *ToolCallsReport) error {
	fixture, err := newProxyFixture(ctx, cluster, http.HandlerFunc(serveMockTool))
	if err != nil {
		return err
	}
	defer fixture.close()
	admin := fixture.admin
	m.direct = fixture.origin
	m.http = fixture.http
	for _, node := range cluster.Nodes() {
		m.through = append(m.through, node.URL()+"/v1/proxy/crm")
	}
	if err := m.prepare(ctx, admin); err != nil {
		return err
	}
	if r.Unselected, err = m.measure(ctx, "search"); err != nil {
		return err
	}
	if r.Checked, err = m.measure(ctx, "refund"); err != nil {
		return err
	}
	r.Made = m.made
	for end := time.Now().Add(time.Minute); ; harness.Sleep(ctx, time.Second/10) { // outcomes are stored after the responses
		count, err := admin.CountTasks(ctx, api.TaskCountRequest{TaskFilter: api.TaskFilter{Action: "crm", States: []string{"completed"}}})
		r.Completed = int(count.Count)
		if err != nil || r.Completed >= r.Made || time.Now().After(end) {
			return err
		}
	}
}

// prepare stores the credential and the rules, and leases a task to the calling agent.
func (m *toolCalls) prepare(ctx context.Context, admin *qclient.Client) error {
	credential := api.NewCredential{Name: "crm", MCP: true, Origin: m.direct, Header: "Authorization: Bearer @-", Secret: "bench-has-no-secret", Allow: []string{"POST /mcp"}}
	if _, err := admin.PutCredential(ctx, credential); err != nil {
		return err
	}
	if _, err := admin.PutPack(ctx, toolPack, ""); err != nil {
		return err
	}
	if _, err := admin.BindFleet(ctx, api.DefaultFleet, []string{"crm@1.0.0"}, ""); err != nil {
		return err
	}
	token, err := admin.CreateToken(ctx, api.NewToken{Name: "bench", Roles: []string{api.RoleAgent}, Agents: []string{"bench"}})
	if err != nil {
		return err
	}
	if _, err := admin.Register(ctx, api.Manifest{AgentID: "bench", Capabilities: []api.Capability{{Action: "support", Target: "ticket"}}}); err != nil {
		return err
	}
	task, err := admin.Submit(ctx, api.TaskSpec{Action: "support", Target: "ticket", LeaseSeconds: (24 * time.Hour).Seconds()})
	if err != nil {
		return err
	}
	m.header = http.Header{"Authorization": {"Bearer " + token.Token}, "Content-Type": {"application/json"}, "X-Quorate-Task": {task.TaskID}}
	_, err = admin.Lease(ctx, api.LeaseRequest{AgentID: "bench", WaitSeconds: 30})
	return err
}

// measure calls a tool sequentially, alternating between direct and proxied.
func (m *toolCalls) measure(ctx context.Context, tool string) (l ToolLatency, _ error) {
	request := fmt.Sprintf(toolRequest, tool)
	var direct, through []time.Duration
	for end := time.Now().Add(m.duration); len(direct) == 0 || time.Now().Before(end); m.made++ {
		took, err := m.call(ctx, m.direct, request)
		if err != nil {
			return l, err
		}
		direct = append(direct, took)
		if took, err = m.call(ctx, m.through[m.made%len(m.through)], request); err != nil {
			return l, err
		}
		through = append(through, took)
	}
	l.DirectMillis = medianMillis(direct)
	l.ThroughMillis = medianMillis(through)
	l.AddedMillis = l.ThroughMillis - l.DirectMillis
	return l, nil
}

func (m *toolCalls) call(ctx context.Context, base, request string) (time.Duration, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, base+"/mcp", strings.NewReader(request))
	if err != nil {
		return 0, err
	}
	r.Header = m.header
	start := time.Now()
	resp, err := m.http.Do(r)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && !bytes.Equal(body, []byte(toolResponse)) {
		err = fmt.Errorf("%s: %.1000s", resp.Status, body)
	}
	return time.Since(start), err
}

func (r ToolCallsReport) print(out io.Writer) {
	fmt.Fprintf(out, "allowed MCP tool calls through three nodes in turn; the caller holds a task and uses TLS\n")
	line := func(name string, l ToolLatency) {
		fmt.Fprintf(out, "  %s, p50: %.2f ms direct, %.2f ms through a node: %.2f ms added\n", name, l.DirectMillis, l.ThroughMillis, l.AddedMillis)
	}
	line("a tool that no rule selects", r.Unselected)
	line("a tool that a rule checks", r.Checked)
	fmt.Fprintf(out, "  the ledger has completed actions for %d of %d calls\n", r.Completed, r.Made)
}

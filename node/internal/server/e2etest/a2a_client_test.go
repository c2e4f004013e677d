//go:build e2e

package e2etest_test

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

var a2aClient = flag.String("a2a-client", "", "directory in which npm installed @a2a-js/sdk")

// The official JavaScript SDK can submit tasks and receive updates.
func TestA2AClient(t *testing.T) {
	if *a2aClient == "" {
		t.Skip("needs Node.js 26 and the A2A SDK; .ci/run passes -a2a-client") // not every machine has npm
	}
	c := realtime.Start(t, 1, realtime.Single)
	n := c.Nodes[0]
	if _, err := n.AllowHost(t.Context(), "127.0.0.1", "ann"); err != nil {
		t.Fatal(err)
	}
	c.Register(n, "echo", "echo:*")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	go runEchoAgent(ctx, t, n)
	script, err := os.ReadFile("testdata/a2a.mjs")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(*a2aClient, "quorate-a2a.mjs") // Node.js looks for the SDK beside the script
	if err := os.WriteFile(file, script, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(ctx, "node", file, "http://"+n.APIAddr()).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// runEchoAgent completes the tasks of agent echo immediately, until ctx ends.
func runEchoAgent(ctx context.Context, t testing.TB, n *node.Node) {
	for ctx.Err() == nil {
		got, err := n.Lease(ctx, api.LeaseRequest{AgentID: "echo", WaitSeconds: 60})
		for _, l := range got.Tasks {
			_, err = n.Settle(ctx, "echo", []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: "complete", Result: l.Input}})
		}
		if err != nil && ctx.Err() == nil {
			t.Error(err)
			return
		}
	}
}

// BenchmarkA2A measures the latency of a task that an agent on another node completes immediately.
// It alternates between SendMessage and POST /v1/tasks followed by GET /v1/tasks/{id}?wait=30s.
func BenchmarkA2A(b *testing.B) {
	nodes := realtime.BenchNodes(b, 3)
	if _, err := nodes[0].Register(b.Context(), api.Manifest{AgentID: "echo", Capabilities: []api.Capability{{Action: "echo", Target: "*"}}}); err != nil {
		b.Fatal(err)
	}
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	go runEchoAgent(ctx, b, nodes[1])
	ask := func(method, path, body string) (out object) {
		r, err := http.NewRequestWithContext(ctx, method, "http://"+nodes[0].APIAddr()+path, strings.NewReader(body))
		if err != nil {
			b.Fatal(err)
		}
		a, err := http.DefaultClient.Do(r)
		if err != nil {
			b.Fatal(err)
		}
		defer a.Body.Close()
		if err := json.NewDecoder(a.Body).Decode(&out); err != nil {
			b.Fatal(err)
		}
		return out
	}
	var a2a, plain []time.Duration
	for i := 0; b.Loop(); i++ {
		began := time.Now()
		x := ask("POST", "/a2a", fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"method":"SendMessage","params":{"message":{"messageId":"%d","role":"ROLE_USER","parts":[{"text":"hi"}],"metadata":{"skill":"echo:it"}}}}`, i))
		a2a = append(a2a, time.Since(began))
		began = time.Now()
		y := ask("GET", "/v1/tasks/"+ask("POST", "/v1/tasks", fmt.Sprintf(`{"action":"echo","target":"it","input":{"text":"hi"},"idempotency_key":"%d"}`, i)).at("task_id")+"?wait=30s", "")
		if plain = append(plain, time.Since(began)); x.at("result.task.status.state") != "TASK_STATE_COMPLETED" || y.at("state") != "completed" {
			b.Fatal(x, y)
		}
	}
	for name, took := range map[string][]time.Duration{"a2a": a2a, "http": plain} {
		slices.Sort(took)
		b.ReportMetric(took[len(took)/2].Seconds()*1e3, name+"-p50-ms")
		b.ReportMetric(took[len(took)*99/100].Seconds()*1e3, name+"-p99-ms")
	}
}

// object is a decoded JSON object whose values are addressed by dotted paths.
type object map[string]any

func (o object) at(path string) string {
	var v any = map[string]any(o)
	for name := range strings.SplitSeq(path, ".") {
		switch x := v.(type) {
		case map[string]any:
			v = x[name]
		case object:
			v = x[name]
		case []any:
			i := int(name[0] - '0')
			if i >= len(x) {
				return ""
			}
			v = x[i]
		default:
			return ""
		}
	}
	if v == nil {
		return ""
	}
	return fmt.Sprint(v)
}

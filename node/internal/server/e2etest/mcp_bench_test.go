//go:build e2e

package e2etest_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// BenchmarkModelTools measures the MCP calls that claim a queued task and reserve a file, over
// loopback, with three idle nodes in one process.
func BenchmarkModelTools(b *testing.B) {
	nodes := realtime.BenchNodes(b, 3)
	s, err := sdk.NewClient(&sdk.Implementation{Name: "bench", Version: "1"}, nil).Connect(b.Context(),
		&sdk.StreamableClientTransport{Endpoint: "http://" + nodes[1].APIAddr() + "/mcp", DisableStandaloneSSE: true}, nil)
	if err != nil {
		b.Fatal(err)
	}
	defer s.Close()
	took := map[string][]time.Duration{}
	call := func(tool, args string) (out struct{ Lease, Until string }) {
		began := time.Now()
		r, err := s.CallTool(b.Context(), &sdk.CallToolParams{Name: tool, Arguments: json.RawMessage(args)})
		took[tool] = append(took[tool], time.Since(began))
		if err != nil || r.IsError {
			b.Fatal(tool, r, err)
		}
		text, err := json.Marshal(r.StructuredContent)
		if err != nil || json.Unmarshal(text, &out) != nil {
			b.Fatal(tool, text, err)
		}
		return out
	}
	call("claim_task", `{"me":"ada","can":["do:it"]}`)
	delete(took, "claim_task")
	for i := 0; b.Loop(); i++ {
		if _, err := nodes[0].Submit(b.Context(), []api.TaskSpec{{Action: "do", Target: "it"}}, "bench"); err != nil {
			b.Fatal(err)
		}
		lease := call("claim_task", `{"me":"ada","wait":10}`).Lease
		if lease == "" || call("reserve_files", fmt.Sprintf(`{"me":"ada","repo":"example.org/shop","paths":["src/%d.go"]}`, i)).Until == "" {
			b.Fatal("no task, or no file")
		}
		call("finish_task", `{"lease":"`+lease+`","outcome":"done"}`)
	}
	for tool, all := range took {
		slices.Sort(all)
		b.ReportMetric(all[len(all)/2].Seconds()*1e3, tool+"-p50-ms")
		b.ReportMetric(all[len(all)*99/100].Seconds()*1e3, tool+"-p99-ms")
	}
}

//go:build e2e

package e2etest_test

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// BenchmarkHandoff measures a handoff among three idle nodes in one process: the offer, its arrival
// in a waiting inbox request on another node, and its acceptance there.
func BenchmarkHandoff(b *testing.B) {
	nodes := realtime.BenchNodes(b, 3)
	for _, id := range []string{"ada", "bob"} {
		if _, err := nodes[0].Register(b.Context(), api.Manifest{AgentID: id, Capabilities: []api.Capability{{Action: "do", Target: "it"}}}); err != nil {
			b.Fatal(err)
		}
	}
	var offer, inbox, accept []time.Duration
	for b.Loop() {
		if _, err := nodes[0].Submit(b.Context(), []api.TaskSpec{{Action: "do", Target: "it"}}, "bench"); err != nil {
			b.Fatal(err)
		}
		got, err := nodes[0].Lease(b.Context(), api.LeaseRequest{AgentID: "ada", WaitSeconds: 10})
		if err != nil || len(got.Tasks) != 1 {
			b.Fatal(got, err)
		}
		box := make(chan api.Inbox)
		go func() {
			x, _ := nodes[1].Inbox(b.Context(), "bob", "", 10*time.Second) // an empty inbox fails below
			box <- x
		}()
		time.Sleep(2 * time.Millisecond) // usually lets the request start waiting; the result is the same otherwise
		began := time.Now()
		h, err := nodes[0].Offer(b.Context(), api.Offer{TaskID: got.Tasks[0].TaskID, AgentID: "ada", Epoch: got.Tasks[0].Epoch, ToAgent: "bob"})
		if err != nil {
			b.Fatal(err)
		}
		offer = append(offer, time.Since(began))
		if x := <-box; len(x.Messages) != 1 || x.Messages[0].MessageID != h.HandoffID {
			b.Fatalf("%+v", x)
		}
		inbox = append(inbox, time.Since(began))
		began = time.Now()
		took, err := nodes[1].AcceptHandoff(b.Context(), h.HandoffID, api.HandoffReply{AgentID: "bob"})
		if err != nil {
			b.Fatal(err)
		}
		accept = append(accept, time.Since(began))
		if _, err := nodes[1].Settle(b.Context(), "bob", []api.Settlement{{TaskID: took.Task.TaskID, Epoch: took.Task.Epoch, Verdict: "complete"}}); err != nil {
			b.Fatal(err)
		}
	}
	for name, took := range map[string][]time.Duration{"offer": offer, "inbox": inbox, "accept": accept} {
		slices.Sort(took)
		b.ReportMetric(took[len(took)/2].Seconds()*1e3, name+"-p50-ms")
		b.ReportMetric(took[len(took)*99/100].Seconds()*1e3, name+"-p99-ms")
	}
}

//go:build integration

package clustertest_test

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lineage"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var heldByOneNode = nodetest.Options{Shards: 4, Secure: true, MaxFormat: func(string) uint8 { return ledger.FormatNow }, Config: func(c *node.Config) {
	c.AutoApprove = []string{"pay:*"}
	if c.NodeID == "n2" {
		c.HoldFormat = ledger.Format3
	}
}}

func awaitFormat(c *nodetest.Cluster, want uint8) {
	c.T().Helper()
	c.Eventually("the format", func() error {
		for _, n := range c.Running() {
			for shard := range uint32(5) {
				if got := n.Router().FormatOf(shard); got != want {
					return fmt.Errorf("shard %d on %s has format %d", shard, n.ID, got)
				}
			}
		}
		return nil
	})
}

func TestFormatIsHeldUntilReleased(t *testing.T) {
	nodetest.Run(t, heldByOneNode, func(t *testing.T, c *nodetest.Cluster) {
		c.Advance(20 * time.Second)
		v, err := c.Admin.Cluster(t.Context())
		if err != nil || v.Format.Current != ledger.Format3 || !slices.Equal(v.Format.HeldBy, []string{"n2"}) || len(v.Format.WaitingFor) > 0 {
			t.Fatalf("%+v, %v", v.Format, err)
		}
		if _, body := c.Nodes[0].Fetch("GET", "/v1/doctor", c.AdminToken, ""); !strings.Contains(body, "cluster format --release") {
			t.Errorf("the doctor does not name the command: %s", body)
		}
		c.Nodes[1].Kill()
		c.Advance(20 * time.Second)
		c.ExpectCode("format_unsupported", nodetest.Err(c.Admin.ReleaseFormat(t.Context())))
		c.Nodes[1].Restart()
		c.Advance(20 * time.Second)
		awaitFormat(c, ledger.Format3)

		if f, err := c.Admin.ReleaseFormat(t.Context()); err != nil || f.Current != ledger.FormatNow {
			t.Fatalf("%+v, %v", f, err)
		}
		c.RestartAll() // with the setting still in place
		awaitFormat(c, ledger.FormatNow)
		c.Submit(api.TaskSpec{Action: "build", Target: "go"})
	})
}

func TestInterruptedFormatReleaseFinishes(t *testing.T) {
	nodetest.Run(t, heldByOneNode, func(t *testing.T, c *nodetest.Cluster) {
		awaitFormat(c, ledger.Format3)
		c.Nodes[0].Router().Do(t.Context(), 1, []ledger.Command{&ledger.Format{Version: ledger.FormatNow}})
		awaitFormat(c, ledger.FormatNow)
	})
}

func TestRetryAfterALossWaitsForTheFormat(t *testing.T) {
	nodetest.Run(t, heldByOneNode, func(t *testing.T, c *nodetest.Cluster) {
		awaitFormat(c, ledger.Format3)
		id := c.Submit(api.TaskSpec{Action: "pay", Target: "bank", Guarantee: "exactly_once", IdempotencyKey: "k", Verify: []byte(`{"action":"find"}`)})
		must(t, nodetest.Err(c.Admin.Cancel(t.Context(), id, "")))
		r := c.Nodes[0].Router()
		loss, err := ledger.DecodeCommand(lineage.Salvage{ClusterID: r.ID.ClusterID, Shard: c.ShardOf(id), Shards: 5}.Commands()[0])
		must(t, err)
		must(t, r.Do(t.Context(), c.ShardOf(id), []ledger.Command{loss})[0].Err)
		for _, n := range c.Nodes {
			c.ExpectCode("upgrade_not_finished", nodetest.Err(n.Retry(t.Context(), id, "ann")))
		}

		must(t, nodetest.Err(c.Admin.ReleaseFormat(t.Context())))
		awaitFormat(c, ledger.FormatNow)
		must(t, nodetest.Err(c.Admin.Retry(t.Context(), id)))
		c.AwaitState(id, "unknown")
		c.Advance(time.Second)
		report, err := c.Admin.ComplianceReport(t.Context(), api.ReportRequest{Format: "json"})
		must(t, err)
		defer report.Close()
		if text, err := io.ReadAll(report); !strings.Contains(string(text), "may be lost") {
			t.Errorf("the report does not show the loss: %v", err)
		}
	})
}

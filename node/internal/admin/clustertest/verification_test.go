//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func verificationCluster(nodes, shards int) nodetest.Options {
	return nodetest.Options{Nodes: nodes, Shards: shards, Secure: true, Config: func(c *node.Config) { c.AutoApprove = []string{"pay:*"} }}
}

// submitPayments submits effects with a verifier, and waits for their state.
func submitPayments(c *nodetest.Cluster, fleet, prefix string, count int, state string) (ids []string) {
	c.T().Helper()
	for i := range count {
		id := c.Submit(api.TaskSpec{FleetID: fleet, Action: "pay", Target: "bank", Guarantee: "exactly_once", IdempotencyKey: fmt.Sprint(prefix, i),
			Verify: []byte(`{"action":"find","target":"bank"}`)})
		c.AwaitState(id, state)
		ids = append(ids, id)
	}
	return ids
}

// settleVerifiers ends a number of verify tasks in the same way.
func settleVerifiers(c *nodetest.Cluster, agent string, count int, s api.Settlement) {
	c.T().Helper()
	for range count {
		if v := c.Settle(agent, c.Lease(agent), s); v.Error != nil {
			c.T().Fatal(v.Error)
		}
	}
}

func registerVerifier(c *nodetest.Cluster, fleet string) string {
	m := c.Manifest(fleet+"-auditor", "find:bank")
	m.FleetID = fleet
	c.ExpectCode("", nodetest.Err(c.Admin.Register(c.T().Context(), m)))
	return m.AgentID
}

func retryUnknown(c *nodetest.Cluster, cl *client.Client, want int) {
	c.T().Helper()
	f := api.TaskFilter{States: []string{"unknown"}, Limit: 3}
	plan, err := cl.Bulk(c.T().Context(), f, api.BulkRequest{Verb: api.BulkRetry, DryRun: true}, nil)
	c.ExpectCode("", err)
	result, err := cl.Bulk(c.T().Context(), f, api.BulkRequest{Verb: api.BulkRetry, Cutoff: plan.Cutoff}, nil)
	c.ExpectCode("", err)
	if plan.Matched != want || result.Done != want {
		c.T().Fatalf("counted %d verifiers and got %+v, want %d retried", plan.Matched, result, want)
	}
}

func wantMentions(c *nodetest.Cluster, report any, err error, texts ...string) {
	c.T().Helper()
	c.ExpectCode("", err)
	for _, text := range texts {
		if !strings.Contains(fmt.Sprint(report), text) {
			c.T().Errorf("%+v lacks %q", report, text)
		}
	}
}

func TestRetryResumesFailedVerifiers(t *testing.T) {
	nodetest.Run(t, verificationCluster(1, 4), func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		c.Restore(node.RestoreConfig{Backup: c.Backup(), ClusterKey: c.Key()})
		c.Advance(61 * time.Second)
		ours := submitPayments(c, "shop", "order-", 12, "unknown")
		theirs := submitPayments(c, "other", "order-", 1, "unknown")[0]
		auditor := registerVerifier(c, "shop")
		failure := api.Settlement{Verdict: "fail", Error: "the password has expired", NoRetry: true}
		settleVerifiers(c, auditor, 12, failure)
		settleVerifiers(c, registerVerifier(c, "other"), 1, failure)

		shop := c.ClientIn("shop", "ann", "admin")
		why, err := shop.Why(ctx, ours[0])
		wantMentions(c, why, err, "the password has expired", "quorate task retry --state unknown", "quorate cluster verification --end")
		c.ExpectCode("", nodetest.Err(shop.Retry(ctx, ours[0])))
		retryUnknown(c, shop, 11)
		retryUnknown(c, shop, 0)
		if state := c.Task(c.Task(theirs).VerifyTaskID).State; state != "failed" {
			t.Errorf("another fleet's verifier is %s, want failed", state)
		}
		settleVerifiers(c, auditor, 5, api.Settlement{Verdict: "complete", Result: []byte("true")})
		settleVerifiers(c, auditor, 7, api.Settlement{Verdict: "complete", Result: []byte("false")})
		retryUnknown(c, c.Admin, 1)
		settleVerifiers(c, "other-auditor", 1, api.Settlement{Verdict: "complete", Result: []byte("true")})

		found, err := shop.Audit(ctx, api.AuditFilter{Verb: "verified", Detail: "says yes", Shard: -1})
		if err != nil || len(found.Records) != 5 {
			t.Fatalf("listed %d effects as already done, want 5: %v", len(found.Records), err)
		}
		for _, r := range found.Records {
			c.AwaitState(r.TaskID, "completed")
		}
	})
}

func TestBulkRetryEndsTheBackoffOfVerifiers(t *testing.T) {
	nodetest.Run(t, verificationCluster(1, 4), func(t *testing.T, c *nodetest.Cluster) {
		c.Restore(node.RestoreConfig{Backup: c.Backup(), ClusterKey: c.Key()})
		c.Advance(61 * time.Second)
		effects := submitPayments(c, "shop", "order-", 8, "unknown")
		auditor := registerVerifier(c, "shop")
		settleVerifiers(c, auditor, 2, api.Settlement{Verdict: "fail", Error: "wrong password", NoRetry: true})
		settleVerifiers(c, auditor, 6, api.Settlement{Verdict: "fail", Error: "wrong password"})
		for _, id := range effects {
			why, err := c.Admin.Why(t.Context(), id)
			wantMentions(c, why, err, "wrong password", "fix the verifier", "quorate task retry --state unknown")
		}

		retryUnknown(c, c.Admin, len(effects))
		retryUnknown(c, c.Admin, 0)
		for _, id := range effects {
			if v := c.Task(c.Task(id).VerifyTaskID); v.State != "ready" {
				t.Errorf("the verifier of %s is %s, want ready", id, v.State)
			}
		}
	})
}

func wantPeriod(c *nodetest.Cluster, cl *client.Client, want string) {
	c.T().Helper()
	if p, err := cl.VerificationPeriod(c.T().Context()); err != nil || p.State != want {
		c.T().Fatalf("the period is %+v, want %s: %v", p, want, err)
	}
}

func TestAdministratorEndsTheVerificationPeriod(t *testing.T) {
	nodetest.Run(t, verificationCluster(3, 4), func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		restored := submitPayments(c, "shop", "old-", 4, "ready")
		wantPeriod(c, c.Admin, api.VerificationNone)
		c.Restore(node.RestoreConfig{Backup: c.Backup(), ClusterKey: c.Key()})
		waiting := submitPayments(c, "shop", "waiting-", 16, "unknown")
		doctor, err := c.Admin.Doctor(ctx)
		wantMentions(c, doctor, err, "quorate cluster verification --end")

		shop := c.ClientIn("shop", "ann", "admin")
		c.ExpectCode("fleet_not_yours", nodetest.Err(shop.EndVerificationPeriod(ctx)))
		wantPeriod(c, shop, api.VerificationActive)
		for range 2 {
			c.ExpectCode("", nodetest.Err(c.Admin.EndVerificationPeriod(ctx)))
		}
		for _, id := range waiting {
			c.AwaitState(id, "ready")
		}
		records, err := c.Admin.Audit(ctx, api.AuditFilter{Verb: ledger.VerbVerificationEnd, Shard: -1})
		if want := len(waiting) + int(c.Nodes[0].Router().Shards()) - 1; err != nil || len(records.Records) != want {
			t.Errorf("got %d audit records, want %d: %v", len(records.Records), want, err)
		}

		c.RestartAll()
		growToSix(c)
		wantPeriod(c, c.Admin, api.VerificationEnded)
		submitPayments(c, "shop", "later-", 32, "ready")
		for _, id := range restored {
			c.AwaitState(id, "unknown")
		}
		c.VerifyLedgers()
	})
}

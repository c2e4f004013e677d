//go:build integration

package clustertest_test

import (
	"context"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/work/agents"
)

// denyEveryPayment runs a verifier that always answers "no".
func denyEveryPayment(c *nodetest.Cluster) {
	c.Register("verifier", "check:bank")
	c.Go(func(ctx context.Context) {
		for ctx.Err() == nil {
			got, err := c.Admin.Lease(ctx, api.LeaseRequest{AgentID: "verifier", WaitSeconds: 10})
			if err != nil { // the node is restarting
				c.Advance(100 * time.Millisecond)
			}
			for _, l := range got.Tasks {
				no := api.Settlement{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: api.VerdictComplete, Result: []byte(`false`)}
				_, _ = c.Admin.Settle(ctx, "verifier", []api.Settlement{no}) // the hook is retried
			}
		}
	})
}

// stallSyncs delays every fsync of the cluster until d has passed.
func stallSyncs(c *nodetest.Cluster, d time.Duration) {
	end := time.Now().Add(d)
	for _, n := range c.Nodes {
		n.InjectErrors(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData {
				time.Sleep(time.Until(end)) // in virtual time
			}
			return nil
		})
	}
}

// The entry that ends the lease has its timestamp, but is not yet durable, when the holder's request arrives.
func TestRenewalDoesNotOvertakeTheEndOfItsLease(t *testing.T) {
	const leaseSeconds = 10
	for name, x := range map[string]struct {
		end    string
		start  bool
		format uint8
		after  string
	}{
		"renewal and cancellation":    {"cancel", false, ledger.FormatNow, "cancelled"},
		"start and cancellation":      {"cancel", true, ledger.FormatNow, "cancelled"},
		"renewal and attempt timeout": {"attempt timeout", false, ledger.FormatNow, "failed"},
		"renewal and deadline":        {"deadline", false, ledger.FormatNow, "failed"},
		"format 6":                    {"cancel", false, ledger.Format6, "cancelled"},
	} {
		t.Run(name, func(t *testing.T) {
			options := nodetest.Options{DiskFaults: true, MaxFormat: func(string) uint8 { return x.format }}
			nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
				c.AwaitPlacement()
				ctx, leader := t.Context(), c.Leader(1)
				autoApprovePayments(c)
				denyEveryPayment(c)
				payment := verifiedPayment(1, leaseSeconds)
				payment.RetryPolicy = &api.RetryPolicy{MaxRetries: new(0)}
				switch x.end {
				case "attempt timeout":
					payment.AttemptTimeoutSeconds = 1 // the leader waits another second
				case "deadline":
					payment.Deadline = new(time.Now().Add(2 * time.Second))
				}
				v := leader.ExpectDecision(payment, api.DecisionGo)
				c.Advance(1900 * time.Millisecond)
				stallSyncs(c, 4*time.Second)
				var cancelling sync.WaitGroup
				defer cancelling.Wait()
				if x.end == "cancel" {
					cancelling.Go(func() { _, _ = c.Admin.Cancel(ctx, v.TaskID, "no longer wanted") }) // its state is checked below
				}
				c.Advance(3 * time.Second)
				renew := leader.Renew
				if x.start {
					renew = leader.Start
				}
				renewal, err := renew(ctx, v.TaskID, api.Claim{AgentID: "payer", Epoch: v.Epoch})
				if err != nil {
					c.ExpectCode("task_in_doubt", err)
				}
				if ended := c.AwaitState(v.TaskID, x.after).UpdatedAt; ended.Before(renewal.ExpiresAt) {
					t.Errorf("the verifier's answer counted %v before the end of an acknowledged renewal", renewal.ExpiresAt.Sub(ended))
				}
			})
		})
	}
}

func TestGrantsAndGoSayWhenTheirLeasesEnd(t *testing.T) {
	const lease, latency = time.Minute, 50 * time.Millisecond
	nodetest.Run(t, nodetest.Options{Latency: latency}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		follower := c.Follower(1)
		check := func(answer, id string, promised time.Time) {
			t.Helper()
			end := *c.Task(id).LeaseExpires
			if promised.After(end) || promised.Before(end.Add(-20*latency)) {
				t.Errorf("%s ends at %v, want shortly before the leader's %v", answer, promised, end)
			}
		}
		payment := leasePaymentAt(c, follower, 1)
		check("the grant of an effect", payment.TaskID, payment.ExpiresAt)
		for _, answer := range []string{"go", "a repeated go"} {
			v := follower.ExpectDecision(verifiedPayment(2, lease.Seconds()), api.DecisionGo)
			check(answer, v.TaskID, v.LeaseExpiresAt)
			c.Advance(5 * time.Second)
		}
		follower.MustRegister("receiver", "pay:bank")
		offer, err := follower.Offer(t.Context(), api.Offer{TaskID: payment.TaskID, AgentID: "payer", Epoch: payment.Epoch, ToAgent: "receiver", Context: api.Pack{Description: "continue"}})
		c.ExpectCode("", err)
		for _, answer := range []string{"an accept", "a repeated accept"} {
			taken, err := follower.AcceptHandoff(t.Context(), offer.HandoffID, api.HandoffReply{AgentID: "receiver"})
			c.ExpectCode("", err)
			check(answer, payment.TaskID, taken.Task.ExpiresAt)
			c.Advance(5 * time.Second)
		}
		follower.MustRegister("worker", "do:it")
		c.Submit(api.TaskSpec{Action: "do", Target: "it"})
		ordinary := follower.MustLease("worker")
		check("the grant of an ordinary task", ordinary.TaskID, ordinary.ExpiresAt)
	})
}

// The renewal of an effect waits for the log, and that of an ordinary task does not.
func TestBatchRenewalWaitsForASlowDisk(t *testing.T) {
	for stall, want := range map[time.Duration]bool{2 * time.Second: true, 30 * time.Second: false} {
		nodetest.Run(t, nodetest.Options{DiskFaults: true}, func(t *testing.T, c *nodetest.Cluster) {
			c.AwaitPlacement()
			autoApprovePayments(c)
			must(c.Admin.Register(t.Context(), nodetest.Manifest("a", 2, "do:it", "pay:bank")))(t)
			var claims []agents.LeaseClaim
			for _, spec := range []api.TaskSpec{{Action: "do", Target: "it", LeaseSeconds: 12}, verifiedPayment(1, 60).TaskSpec} {
				c.Submit(spec)
				l := c.Lease("a")
				claims = append(claims, agents.LeaseClaim{TaskID: l.TaskID, Epoch: l.Epoch})
			}
			follower := c.Follower(1)
			renewLeases(t, follower, "", claims, http.StatusOK)
			for _, n := range c.Nodes {
				n.StallLog(stall)
			}
			c.Go(func(ctx context.Context) { _, _ = c.Admin.Submit(ctx, api.TaskSpec{Action: "log", Target: "it"}) }) // any entry will do
			c.Advance(100 * time.Millisecond)
			got := renewLeases(t, follower, "", claims, http.StatusOK)
			if left := time.Until(got[0].ExpiresAt); left < 8*time.Second {
				t.Errorf("stall of %v: the ordinary lease has %v left (error %v), want most of its 12 s", stall, left, got[0].Error)
			}
			if renewed := got[1].Error == nil; renewed != want {
				t.Errorf("stall of %v: the effect's renewal has the error %v, want success: %v", stall, got[1].Error, want)
			}
			c.Advance(stall)
		})
	}
}

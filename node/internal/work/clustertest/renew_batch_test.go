//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/work/agents"
)

// leaseInEveryShard leases tasks of the fleet pay to the agent a.
func leaseInEveryShard(c *nodetest.Cluster) (claims []agents.LeaseClaim) {
	manifest := nodetest.Manifest("a", 100, "run:job")
	manifest.FleetID = "pay"
	must(c.Admin.Register(c.T().Context(), manifest))(c.T())
	for shards := map[uint32]bool{}; len(shards) < 4; {
		c.Submit(api.TaskSpec{FleetID: "pay", Action: "run", Target: "job", IdempotencyKey: strconv.Itoa(len(claims))})
		l := c.Lease("a")
		shards[c.ShardOf(l.TaskID)] = true
		claims = append(claims, agents.LeaseClaim{TaskID: l.TaskID, Epoch: l.Epoch})
	}
	return claims
}

func renewLeases(t *testing.T, n *nodetest.Node, token string, claims []agents.LeaseClaim, wantStatus int) []agents.RenewVerdict {
	t.Helper()
	body := must(json.Marshal(agents.RenewBody{AgentID: "a", Leases: claims}))(t)
	status, response := n.Fetch("POST", "/v1/leases/renew", token, string(body))
	var out agents.RenewResponse
	if err := json.Unmarshal([]byte(response), &out); err != nil || status != wantStatus {
		t.Fatalf("got %d %.200s, want status %d", status, response, wantStatus)
	}
	if status == http.StatusOK && len(out.Leases) != len(claims) {
		t.Fatalf("got %d verdicts, want %d", len(out.Leases), len(claims))
	}
	return out.Leases
}

func stateOrCode(v agents.RenewVerdict) string {
	if v.Error != nil {
		return v.Error.Code
	}
	return v.State
}

func TestBatchRenewalHasOneVerdictPerLease(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		claims := leaseInEveryShard(c)[:4]
		stranger := c.Token(api.NewToken{Name: "web", Roles: []string{api.RoleAgent}, FleetID: "web"})
		renewLeases(t, n, stranger, claims, http.StatusForbidden)
		renewLeases(t, n, c.Token(api.NewToken{Name: "viewer", Roles: []string{api.RoleViewer}}), claims, http.StatusForbidden)

		own := c.Token(api.NewToken{Name: "pay", Roles: []string{api.RoleAgent}, FleetID: "pay"})
		claims[0].LeaseSeconds = 3000
		claims[1].Start = true
		claims[2].Epoch++
		claims[3].LeaseSeconds = -1
		other := c.Manifest("b", "run:other")
		other.FleetID = "web"
		must(c.Admin.Register(t.Context(), other))(t)
		c.Submit(api.TaskSpec{FleetID: "web", Action: "run", Target: "other"})
		foreign := c.Lease("b")
		claims = append(claims, agents.LeaseClaim{TaskID: foreign.TaskID, Epoch: foreign.Epoch})
		got := renewLeases(t, n, own, claims, http.StatusOK)
		for i, want := range []string{"assigned", "running", "stale_lease", "invalid_task", "task_not_found"} {
			expect(t, "the task of a verdict", got[i].TaskID, claims[i].TaskID)
			expect(t, fmt.Sprint("verdict ", i), stateOrCode(got[i]), want)
		}
		expect(t, "the longer lease", time.Until(got[0].ExpiresAt).Round(time.Minute), 50*time.Minute)

		renewLeases(t, n, own, nil, http.StatusOK)
		for _, v := range renewLeases(t, c.Follower(c.ShardOf(claims[1].TaskID)), own, slices.Repeat(claims[1:2], api.MaxBatch), http.StatusOK) {
			expect(t, "a verdict of the largest batch", stateOrCode(v), "running")
		}
		renewLeases(t, n, own, slices.Repeat(claims[:1], api.MaxBatch+1), http.StatusRequestEntityTooLarge)
	})
}

func TestBatchRenewalDoesNotWaitForAnElection(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		claims := leaseInEveryShard(c)
		lost := c.Leader(1)
		var leaderless []bool
		for _, claim := range claims {
			leaderless = append(leaderless, lost.Leads(c.ShardOf(claim.TaskID)))
		}
		c.Partition(lost)
		for i, v := range renewLeases(t, c.Running(lost)[0], "", claims, http.StatusOK) {
			expect(t, fmt.Sprintf("the failure of lease %d (%v)", i, v.Error), v.Error != nil, leaderless[i])
			if v.Error != nil && (v.Error.Retry == api.RetryNo || v.Error.Status == http.StatusInternalServerError) {
				t.Errorf("lease %d: got %+v, want a retryable error", i, *v.Error)
			}
		}
	})
}

func TestBatchRenewalWaitsLongerOnAWAN(t *testing.T) {
	o := nodetest.Options{Shards: 4, Config: func(cfg *node.Config) { cfg.NetworkProfile = node.NetworkWAN }}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		claims := leaseInEveryShard(c)
		silent := c.Leader(1)
		c.Partition(silent)
		began := time.Now() // virtual time
		renewLeases(t, c.Running(silent)[0], "", claims, http.StatusOK)
		expect(t, "the wait for a silent leader", time.Since(began).Truncate(time.Second), 3*time.Second)
	})
}

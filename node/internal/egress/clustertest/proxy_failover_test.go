//go:build integration

package clustertest_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// failover is a cluster whose agent w leases through the first node and calls the proxy through the last.
type failover struct {
	*nodetest.Cluster
	token string
}

func runFailover(t *testing.T, test func(*testing.T, failover)) {
	nodetest.Run(t, nodetest.Options{Secure: true, Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		for name, configure := range map[string]func(*api.NewCredential){
			"any":    func(x *api.NewCredential) { x.While = api.WhileTask },
			"public": func(x *api.NewCredential) { x.DataClasses = []string{"public"} },
		} {
			x, _ := modelCredential(c, name, "")
			configure(&x)
			c.ExpectCode("", nodetest.Err(c.Admin.PutCredential(t.Context(), x)))
		}
		c.Register("w", "do:it")
		test(t, failover{c, c.Token(api.NewToken{Name: "w", Roles: []string{api.RoleAgent}, Agents: []string{"w"}})})
	})
}

func (f failover) hold(node int, class string) api.Lease {
	f.Submit(api.TaskSpec{Action: "do", Target: "it", LeaseSeconds: 3600, Compliance: fmt.Appendf(nil, `{"data_classification":%q}`, class)})
	return f.Nodes[node].MustLease("w")
}

// loseNode kills the first node once its leases are replicated.
func (f failover) loseNode() {
	f.Advance(10 * time.Second)
	f.Nodes[0].Kill()
	f.Advance(5 * time.Second)
}

func (f failover) call(credential, task string) (int, string) {
	return f.Nodes[2].Fetch("GET", "/v1/proxy/"+credential+"/MARKED", f.token, "", "X-Quorate-Task", task)
}

func (f failover) expect(credential, task string, status int, text string) {
	f.T().Helper()
	if got, body := f.call(credential, task); got != status || !strings.Contains(body, text) {
		f.T().Errorf("credential %s, task %q: got %d %s, want %d %q", credential, task, got, body, status, text)
	}
}

func TestHolderKeepsItsCredentialsWhileItsNodeIsDown(t *testing.T) {
	runFailover(t, func(t *testing.T, f failover) {
		held := f.hold(0, "public")
		f.loseNode()
		expectAll := func(status int) {
			for _, task := range []string{held.TaskID, ""} {
				f.expect("any", task, status, "")
				f.expect("public", task, status, "")
			}
		}
		expectAll(http.StatusOK)

		other := failover{f.Cluster, f.Token(api.NewToken{Name: "other", Roles: []string{api.RoleAgent}, Agents: []string{"other"}})}
		other.expect("any", held.TaskID, http.StatusForbidden, "credential_not_yours")
		other.expect("any", "", http.StatusForbidden, "credential_not_yours")

		f.Nodes[1].MustSettle("w", held, api.VerdictComplete)
		expectAll(http.StatusForbidden)

		declared := f.Nodes[1].ExpectDecision(api.ActionRequest{AgentID: "w", TaskSpec: api.TaskSpec{Action: "do", Target: "it"}}, api.DecisionGo)
		f.expect("any", declared.TaskID, http.StatusForbidden, "credential_not_yours")
	})
}

func TestClassesOfAllHeldTasksApplyWhileANodeIsDown(t *testing.T) {
	for name, node := range map[string]int{"same node": 0, "other node": 1} {
		t.Run(name, func(t *testing.T) {
			runFailover(t, func(t *testing.T, f failover) {
				personal := f.hold(0, "personal")
				public := f.hold(node, "public")
				f.loseNode()
				f.expect("public", "", http.StatusForbidden, "has the class personal")
				f.expect("public", personal.TaskID, http.StatusForbidden, "has the class personal")
				f.expect("public", public.TaskID, http.StatusOK, "")
				f.expect("any", "", http.StatusOK, "")
				f.Nodes[0].Restart()
				f.Advance(5 * time.Second)
				f.expect("public", "", http.StatusForbidden, "has the class personal")
			})
		})
	}
}

// A lease that is not yet replicated vanishes with its leader, until the holder renews it.
func TestCallIsRetryableUntilAVanishedLeaseIsRenewed(t *testing.T) {
	runFailover(t, func(t *testing.T, f failover) {
		var held []api.Lease
		for range 8 {
			held = append(held, f.hold(0, "public"))
		}
		f.Nodes[0].Kill()
		for i, l := range held {
			if i == len(held)/2 {
				f.Nodes[0].Restart()
			}
			if status, body := f.call("any", l.TaskID); status != http.StatusOK && status != http.StatusServiceUnavailable {
				t.Errorf("got %d %s, want success or a retryable error", status, body)
			}
			f.ExpectCode("", nodetest.Err(f.Nodes[1].Renew(t.Context(), l.TaskID, api.Claim{AgentID: "w", Epoch: l.Epoch})))
			f.expect("any", l.TaskID, http.StatusOK, "")
		}
	})
}

func TestTaskBudgetIsNotGuessedWhileANodeIsDown(t *testing.T) {
	runFailover(t, func(t *testing.T, f failover) {
		f.ExpectCode("", nodetest.Err(f.Admin.PutBudget(t.Context(), api.Budget{Name: "task", Credential: "any", TaskTokens: 1 << 20})))
		f.hold(0, "public")
		second := f.hold(0, "public")
		f.loseNode()
		f.expect("any", "", http.StatusServiceUnavailable, "X-Quorate-Task")
		f.expect("any", second.TaskID, http.StatusOK, "")
		f.expect("public", "", http.StatusOK, "") // it has no budget
	})
}

func TestRequeuedTaskOnlyDelaysCallsWhileANodeIsDown(t *testing.T) {
	runFailover(t, func(t *testing.T, f failover) {
		f.hold(1, "public")
		personal := f.hold(0, "personal")
		f.expect("public", "", http.StatusForbidden, "has the class personal")
		f.loseNode()
		f.Nodes[1].MustSettle("w", personal, api.VerdictRelease)
		f.AwaitState(personal.TaskID, "ready")
		f.expect("public", "", http.StatusServiceUnavailable, personal.TaskID)
		f.Advance(time.Minute)
		f.expect("public", "", http.StatusOK, "")
	})
}

//go:build integration

package clustertest_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const largeRefund = `{"amount":500}`

// raise ends an attempt as a handler does that raises a tool's error.
func (m *crm) raise(l api.Lease) {
	m.t.Helper()
	m.Settle("b1", l, api.Settlement{Verdict: api.VerdictUnknown, Error: "the tool failed"})
}

func (m *crm) expectWaiting(task string) {
	m.t.Helper()
	if got := m.Task(task); got.State != "submitted" || got.Attempts != 0 {
		m.t.Fatalf("the task is %s after %d attempts (%s), want submitted after none", got.State, got.Attempts, got.LastError)
	}
}

// resume leases a task whose wait has ended.
func (m *crm) resume(task string) api.Lease {
	m.t.Helper()
	m.AwaitState(task, "ready")
	m.Nodes[0].MustRegister("b1", "do:it")
	return m.Nodes[0].MustLease("b1")
}

// expectWaitHeader sends a message for a task, and checks what the proxy tells an SDK to wait for.
func (m *crm) expectWaitHeader(task, message, want string) {
	m.t.Helper()
	r, err := http.NewRequestWithContext(m.t.Context(), "POST", m.Nodes[1].URL+"/v1/proxy/crm/mcp", strings.NewReader(message))
	m.ok(r, err)
	r.Header = http.Header{"X-Quorate-Task": {task}, "Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"}}
	response, err := m.HTTP(m.token).Do(r)
	m.ok(response, err)
	defer response.Body.Close()
	if got := response.Header.Get("Quorate-Wait"); got != want {
		m.t.Errorf("%s: got status %d and Quorate-Wait %q, want %q", message, response.StatusCode, got, want)
	}
}

// duringToolWait holds the operations that a wait for an approval must outlast.
var duringToolWait = map[string]func(m *crm, task string){
	"the worker's exit": func(m *crm, _ string) { m.Advance(3 * time.Minute) },
	"a kill of each node": func(m *crm, _ string) {
		for _, n := range m.Nodes {
			n.Kill()
			m.Advance(5 * time.Second)
			n.Restart()
		}
	},
	"a restore": func(m *crm, _ string) { m.Restore(node.RestoreConfig{Backup: m.Backup(), ClusterKey: m.Key()}) },
	"a change of the masked arguments": func(m *crm, _ string) {
		m.ok(m.Admin.PutCredential(m.t.Context(), api.NewCredential{Name: "crm", MaskedArguments: []string{"password"}}))
	},
	"a retry": func(m *crm, task string) {
		m.ok(m.Admin.Retry(m.t.Context(), task))
		held := m.resume(task)
		m.request(m.connect(2, nil), "refund", largeRefund)
		m.raise(held)
	},
}

func TestEveryOperationMeetsAnMCPApprovalWait(t *testing.T) {
	for name, operation := range duringToolWait {
		t.Run(name, func(t *testing.T) {
			runCRM(t, newEra, func(t *testing.T, m *crm) {
				m.ok(m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "crm", MaskedArguments: []string{"amount"}}))
				held := m.hold(0, "public")
				request := m.request(m.connect(1, nil), "refund", largeRefund)
				m.raise(held)
				operation(m, held.TaskID)
				m.expectWaiting(held.TaskID)
				why, err := m.Admin.Why(t.Context(), held.TaskID)
				for _, want := range []string{"crm:refund", "large-refund", "quorate task approve " + request, "L7"} {
					if got := fmt.Sprint(why.Summary, why.Details); !strings.Contains(got, want) {
						t.Errorf("why: got %s and %v, want %q", got, err, want)
					}
				}
				m.approve(request)
				m.resume(held.TaskID)
				m.expect(m.connect(2, nil), "refund", largeRefund, "ran refund")
				m.expectRuns("refund")
			})
		})
	}
}

func TestMCPDecisionDuringTheAttempt(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		held, session := m.hold(0, "public"), m.connect(1, nil)
		m.approve(m.request(session, "refund", largeRefund))
		m.raise(held)
		held = m.resume(held.TaskID)
		m.approve(m.request(session, "refund", `{"amount":501}`))
		m.expect(session, "refund", `{"amount":501}`, "ran refund")
		m.raise(held)
		if got := m.Task(held.TaskID).Attempts; got != 1 {
			t.Errorf("got %d attempts, want only the one that failed after using its approval", got)
		}
	})
}

func TestMCPRejectionEndsTheWait(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		held := m.hold(0, "public")
		m.expectWaitHeader(held.TaskID, rawCall("refund"), "approval")
		m.raise(held)
		m.expectWaiting(held.TaskID)
		m.ok(m.ClientIn("", "sam", api.RoleAdmin).Reject(t.Context(), m.awaitActions("refund", "awaiting_approval")[0].TaskID, api.Judgement{}))
		held = m.resume(held.TaskID)
		m.expectWaitHeader(held.TaskID, rawCall("refund"), "")
		m.raise(held)
		if got := m.Task(held.TaskID).Attempts; got != 1 {
			t.Errorf("got %d attempts, want 1", got)
		}
		m.expectRuns()
	})
}

func TestMCPApprovalThatNothingCanUseIsRefused(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		for _, verdict := range []string{api.VerdictComplete, api.VerdictFail} {
			held := m.hold(0, "public")
			request := m.request(m.connect(1, nil), "refund", largeRefund)
			m.Nodes[0].MustSettle("b1", held, verdict)
			if verdict == api.VerdictFail {
				m.ok(m.Admin.Cancel(t.Context(), held.TaskID, ""))
			}
			m.ExpectCode("bad_state", nodetest.Err(m.ClientIn("", "sam", api.RoleAdmin).Approve(t.Context(), request, api.Judgement{})))
			m.AwaitState(request, "cancelled")
			m.ok(m.Admin.Erase(t.Context(), held.TaskID, "request 7"))
		}
	})
}

func TestMCPWaitRepeatsOnlyTheFailedStep(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		for _, hasOwnTries := range []bool{false, true} {
			held := m.hold(0, "public")
			request := m.request(m.connect(1, nil), "refund", largeRefund)
			m.ok(m.Admin.SaveSteps(t.Context(), held.TaskID, api.StepsRequest{AgentID: "b1", Epoch: held.Epoch, Uncaught: []string{"refund"},
				Steps: []api.StepRequest{{Name: "plan", Value: []byte("1")}, {Name: "refund", Error: "the tool failed", Retryable: !hasOwnTries}}}))
			m.Settle("b1", held, api.Settlement{Verdict: api.VerdictFail, Error: "the tool failed", NoRetry: hasOwnTries})
			m.expectWaiting(held.TaskID)
			m.approve(request)
			held = m.resume(held.TaskID)
			if got := m.Task(held.TaskID).StepCount; got != 1 {
				t.Errorf("with own tries %t: got %d steps, want only the plan", hasOwnTries, got)
			}
			m.Nodes[0].MustSettle("b1", held, api.VerdictComplete)
		}
	})
}

func TestMCPTaskWaitsThroughAnOutage(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		held := m.hold(0, "public")
		m.server.Crash()
		for _, message := range []string{`{"jsonrpc":"2.0","id":1,"method":"initialize"}`, rawCall("search")} {
			m.expectWaitHeader(held.TaskID, message, "outage")
			m.raise(held)
			m.expectWaiting(held.TaskID)
			held = m.resume(held.TaskID)
		}
	})
}

func TestMCPToolThatMayHaveRunIsNoReasonToWait(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		origin := m.NewHost().Serve(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Quorate-Wait", "approval")
			w.WriteHeader(http.StatusGatewayTimeout)
		}))
		m.ok(m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "crm", Origin: origin, Secret: upstreamSecret}))
		held := m.hold(0, "public")
		m.expectWaitHeader(held.TaskID, rawCall("send"), "")
		m.raise(held)
		if got := m.Task(held.TaskID).Attempts; got != 1 {
			t.Errorf("got %d attempts, want 1", got)
		}
		m.expectWaitHeader(m.resume(held.TaskID).TaskID, `{"jsonrpc":"2.0","id":1,"method":"tools/list"}`, "outage")
	})
}

func TestMCPTaskWaitsForAServerBehindAGateway(t *testing.T) {
	runScriptedCRM(t, func(t *testing.T, s *scriptedCRM) {
		held := s.hold(0, "public")
		for _, status := range []int{http.StatusBadGateway, http.StatusServiceUnavailable} {
			s.answer(status, "text/html", "no upstream")
			s.expectWaitHeader(held.TaskID, rawCall("send"), "") // the tool may have run
			s.raise(held)
			s.expectWaiting(held.TaskID)
			held = s.resume(held.TaskID)
		}
		s.serve(func(w http.ResponseWriter, _ *http.Request) {
			s.answer(http.StatusOK, "application/json", rpcMessage(`"result":{}`))
			w.WriteHeader(http.StatusBadGateway)
		})
		s.expectWaitHeader(held.TaskID, rawCall("send"), "")
		s.raise(held)
		if got := s.Task(held.TaskID).Attempts; got != 1 {
			t.Errorf("only the tool call fails: got %d attempts, want 1", got)
		}
	})
}

//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/outage"
)

// outageRow is a row of the table that package outage describes.
type outageRow struct {
	Name, Body, Fault string
	Status            int
	Headers           map[string]string
	Outage            bool
}

// outageRows returns the rows of the table by name.
func outageRows(t *testing.T) map[string]outageRow {
	text, err := os.ReadFile("../../outage/testdata/outages.json")
	if err != nil {
		t.Fatal(err)
	}
	var list []outageRow
	if err := json.Unmarshal(text, &list); err != nil {
		t.Fatal(err)
	}
	rows := map[string]outageRow{}
	for _, x := range list {
		rows[x.Name] = x
	}
	return rows
}

// tableProvider serves the row that a request names. Other faults are those of faultyProvider, and "slow" and "late_reset".
func tableProvider(rows map[string]outageRow) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		switch fault := r.Header.Get("X-Fault"); fault {
		case "early_eof":
			panic(http.ErrAbortHandler)
		case "late_reset":
			time.Sleep(time.Minute) // virtual time, in which the model works
			panic(http.ErrAbortHandler)
		case "truncated_body":
			w.Header().Set("Content-Length", "10")
			io.WriteString(w, "{")
		case "response_timeout":
			<-r.Context().Done()
		case "slow":
			time.Sleep(30 * time.Minute) // virtual time, in which the model works
			io.WriteString(w, "{")
			http.NewResponseController(w).Flush()
			time.Sleep(30 * time.Minute) // virtual time, in which the model works
			io.WriteString(w, meteredUsage+"}")
		default:
			x := rows[fault]
			if x.Status == 0 {
				faultyProvider(w, r)
				return
			}
			for name, value := range x.Headers {
				w.Header().Set(name, value)
			}
			w.WriteHeader(x.Status)
			io.WriteString(w, x.Body)
		}
	}
}

func runTable(t *testing.T, nodes int, test func(*testing.T, metered)) {
	runMeteredWith(t, nodetest.Options{Nodes: nodes, Secure: true, Latency: time.Millisecond}, tableProvider(outageRows(t)), test)
}

// callFor calls the model for a task, and returns the response without its body, or nil after the timeout.
func (m metered) callFor(l api.Lease, fault string, timeout time.Duration) *http.Response {
	m.T().Helper()
	ctx, cancel := context.WithTimeout(m.T().Context(), timeout)
	defer cancel()
	r, _ := http.NewRequestWithContext(ctx, "POST", m.Nodes[0].URL+"/v1/proxy/models/v1/messages", strings.NewReader(`{"model":"m"}`))
	r.Close = true
	r.Header.Set("X-Fault", fault)
	r.Header.Set("X-Quorate-Task", l.TaskID)
	defer m.Advance(20 * time.Millisecond) // the proxy's notices arrive
	resp, err := m.HTTP(m.token).Do(r)
	if err != nil {
		return nil
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		return nil
	}
	return resp
}

// longLease leases a task within 70 s, for an hour.
func (m metered) longLease() api.Lease {
	m.T().Helper()
	n := m.Nodes[len(m.Nodes)/2]
	for range 2 {
		got, err := n.Lease(m.T().Context(), api.LeaseRequest{AgentID: "b1", WaitSeconds: 35})
		m.ExpectCode("", err)
		if len(got.Tasks) == 1 {
			l := got.Tasks[0]
			m.ExpectCode("", nodetest.Err(n.Start(m.T().Context(), l.TaskID, api.Claim{AgentID: "b1", Epoch: l.Epoch, LeaseSeconds: 3600})))
			return l
		}
	}
	m.T().Fatal("got no task, want one")
	return api.Lease{}
}

// failInOutage fails an attempt as an SDK does that takes its error for an outage.
func (m metered) failInOutage(l api.Lease) api.Task {
	m.T().Helper()
	s := api.Settlement{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: api.VerdictFail, Error: "no answer", Outage: true}
	v, err := m.Nodes[len(m.Nodes)-1].Settle(m.T().Context(), "b1", []api.Settlement{s})
	if err != nil || v[0].Error != nil {
		m.T().Fatalf("settle: %+v, %v", v, err)
	}
	return m.Task(l.TaskID)
}

var noRetries = api.TaskSpec{Action: "do", Target: "it", RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}}

// The proxy defers a task for the outages of the table, and an SDK that sees no body reaches the same result.
func TestProxyFollowsTheOutageTable(t *testing.T) {
	runTable(t, 1, func(t *testing.T, m metered) {
		for name, x := range outageRows(t) {
			want := x.Outage
			switch {
			case x.Fault == "refused", x.Fault == "response_timeout": // see TestOwnErrorsAreMarked and TestPaidCallUsesAttempts
				continue
			case x.Fault == "truncated_body": // it is charged
				want = false
			case x.Headers[outage.Header] != "": // an origin has no say
				want = outage.OfStatus(x.Status, nil)
			}
			id := m.Submit(noRetries)
			l := m.longLease()
			resp := m.callFor(l, name, time.Minute)
			if _, got := outage.OfResponse(resp.StatusCode, resp.Header, nil, time.Now()); got != want {
				t.Errorf("%s: got outage %v from %d %v, want %v", name, got, resp.StatusCode, resp.Header, want)
			}
			task := m.failAttempt(l, false)
			if deferred := task.State != "failed"; deferred != want {
				t.Errorf("%s: got %s (%s), want deferred %v", name, task.State, task.LastError, want)
			}
			m.Admin.Cancel(t.Context(), id, "")
			m.put(api.NewCredential{}) // ends the holds
		}
	})
}

func TestOwnErrorsAreMarked(t *testing.T) {
	runTable(t, 1, func(t *testing.T, m metered) {
		m.Submit(noRetries)
		l := m.longLease()
		expect := func(what, fault string, status int, want string) {
			t.Helper()
			resp := m.callFor(l, fault, time.Hour)
			if got := resp.Header.Get(outage.Header); resp.StatusCode != status || got != want {
				t.Errorf("%s: got %d and %q, want %d and %q", what, resp.StatusCode, got, status, want)
			}
		}
		expect("a reset while the model works", "late_reset", 502, "false")
		m.ExpectCode("", nodetest.Err(m.Admin.PutBudget(t.Context(), api.Budget{Name: "each", TaskMoney: 0.001})))
		expect("a success", "", 200, "")
		expect("a task's spent budget", "", 429, "false")
		m.ExpectCode("", nodetest.Err(m.Admin.PutBudget(t.Context(), api.Budget{Name: "each", TaskMoney: 9})))
		m.put(api.NewCredential{Origin: "http://" + m.NewHost().IP() + ":9", Secret: upstreamSecret})
		expect("a refused connection", "", 502, "true")
	})
}

func TestLimitsWithoutAResetBackOff(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	for _, fault := range []string{"openai_spend_cap", "anthropic_spend_cap", "bedrock_throttling"} {
		t.Run(fault, func(t *testing.T) {
			runTable(t, 1, func(t *testing.T, m metered) {
				m.Submit(noRetries)
				calls := 0
				for began := time.Now(); time.Since(began) < 4*time.Minute; calls++ {
					if task := m.failAttempt(m.attemptWith(fault), false); task.State != "submitted" {
						t.Fatalf("call %d: got %s, want a deferral", calls, task.State)
					}
				}
				if calls > 18 {
					t.Errorf("got %d calls in four minutes, want at most 18", calls)
				}
			})
		})
	}
}

func TestCallMayTakeAnHour(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	var calls atomic.Int32
	provider := tableProvider(nil)
	runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
		calls.Add(1)
		provider(w, r)
	}, func(t *testing.T, m metered) {
		m.ExpectCode("", nodetest.Err(m.Admin.PutBudget(t.Context(), api.Budget{Name: "each", TaskMoney: 9, Open: 1})))
		m.Submit(noRetries)
		l := m.longLease()
		second := make(chan *http.Response, 1)
		go func() {
			time.Sleep(50 * time.Minute) // virtual time, until late in the first call
			m.Nodes[0].Renew(t.Context(), l.TaskID, api.Claim{AgentID: "b1", Epoch: l.Epoch, LeaseSeconds: 3600})
			second <- m.callFor(l, "", 2*time.Minute)
		}()
		if resp := m.callFor(l, "slow", 2*time.Hour); resp == nil || resp.StatusCode != http.StatusOK {
			t.Errorf("got %+v, want the whole response", resp)
		}
		if resp := <-second; resp.StatusCode != http.StatusTooManyRequests || calls.Load() != 1 {
			t.Errorf("beside the open call: got %d and %d calls, want 429 and one", resp.StatusCode, calls.Load())
		}
		m.Nodes[0].MustSettle("b1", l, api.VerdictComplete)
		m.awaitCosts(1, 0.0045)
	})
}

func TestPaidCallUsesAttempts(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	for _, fault := range []string{"response_timeout", "late_reset", "truncated_body"} {
		t.Run(fault, func(t *testing.T) {
			runTable(t, 3, func(t *testing.T, m metered) {
				task := m.Task(m.Submit(api.TaskSpec{Action: "do", Target: "it"}))
				for range 4 {
					l := m.longLease()
					m.callFor(l, fault, 61*time.Second)
					task = m.failInOutage(l)
				}
				if task.State != "failed" {
					t.Errorf("after four calls: got %s (%s), want failed", task.State, task.LastError)
				}
			})
		})
	}
}

func TestOutageIsWaitedForOnlyOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	runTable(t, 1, func(t *testing.T, m metered) {
		task := m.Task(m.Submit(api.TaskSpec{Action: "do", Target: "it"}))
		began := time.Now()
		for task.State != "failed" && time.Since(began) < 32*time.Minute {
			task = m.failInOutage(m.attemptWith("529"))
		}
		if task.State != "failed" || task.Attempts != 4 || time.Since(began) < 30*time.Minute {
			t.Errorf("after %v: got %s after %d attempts, want failed after 30 minutes and four", time.Since(began), task.State, task.Attempts)
		}
	})
}

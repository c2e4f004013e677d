//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// limit sets a budget that does not reset during the test, and the price of model m.
func (m metered) limit(money float64, price string) {
	if left := time.Until(time.Now().Truncate(24 * time.Hour).Add(24 * time.Hour)); left < 5*time.Minute {
		m.Advance(left)
	}
	m.put(api.NewCredential{Secret: upstreamSecret, Prices: []string{price}})
	m.ExpectCode("", nodetest.Err(m.Admin.PutBudget(m.T().Context(), api.Budget{Name: "b", Money: money})))
}

func (m metered) spent() float64 {
	m.Advance(2 * time.Second)
	list, err := m.Admin.Budgets(m.T().Context())
	m.ExpectCode("", err)
	if len(list.Budgets[0].Use) == 0 {
		return 0
	}
	return list.Budgets[0].Use[0].Spent
}

func (m metered) expectSpent(money float64) {
	m.T().Helper()
	if got := m.spent(); math.Abs(got-money) > 1e-10 {
		m.T().Errorf("the budget has spent %g, want %g", got, money)
	}
}

// parallel makes calls at once through the first node, and returns how many succeed.
func (m metered) parallel(calls int, path, body string) int64 {
	var ok atomic.Int64
	var callers sync.WaitGroup
	client, url := m.HTTP(m.token), m.Nodes[0].URL+"/v1/proxy/models"+path
	for range calls {
		callers.Go(func() {
			if resp, err := client.Post(url, "application/json", strings.NewReader(body)); err == nil {
				defer resp.Body.Close()
				if _, err := io.Copy(io.Discard, resp.Body); err == nil && resp.StatusCode == http.StatusOK {
					ok.Add(1)
				}
			}
		})
	}
	callers.Wait()
	return ok.Load()
}

// slowModel responds after 15 s. A request that mentions "long" has a long context.
func slowModel(w http.ResponseWriter, r *http.Request) {
	id, in := "short", 10
	if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "long") {
		id, in = "long", 350_000
	}
	<-time.After(15 * time.Second)
	fmt.Fprintf(w, `{"id":%q,"model":"m","usage":{"input_tokens":%d,"output_tokens":100}}`, id, in)
}

func TestUnspentBudgetDelaysNoCall(t *testing.T) {
	runMetered(t, 1, slowModel, func(t *testing.T, m metered) {
		spent := 0.0
		for _, more := range []string{"", "", `,"max_output_tokens":128000`, `,"previous_response_id":"short"`} {
			m.limit(5+spent, "m=1.25/10 max_output=128000")
			began := time.Now()
			if ok := m.parallel(30, "/v1/responses", `{"model":"m","input":"hi"`+more+`}`); ok != 30 || time.Since(began) > 16*time.Second {
				t.Errorf("%q: %d calls passed in %v", more, ok, time.Since(began))
			}
			spent = m.spent()
		}
	})
}

func TestStoredContextIsReserved(t *testing.T) {
	runMetered(t, 1, slowModel, func(t *testing.T, m metered) {
		m.limit(2, "m=1.25/10")
		m.parallel(1, "/v1/responses", `{"model":"m","input":"long"}`)
		m.parallel(40, "/v1/responses", `{"model":"m","max_output_tokens":500,"previous_response_id":"long"}`)
		got := m.spent()
		t.Logf("spent %g of 2", got)
		if got < 2 || got > 2.44 { // one call costs 0.44
			t.Fail()
		}
	})
}

func TestUnknownContextHasAFixedSize(t *testing.T) {
	runMetered(t, 1, slowModel, func(t *testing.T, m metered) {
		m.limit(0.4, "m=1.25/0")
		if ok := m.parallel(12, "/v1/responses", `{"model":"m","previous_response_id":"long"}`); ok != 2 {
			t.Errorf("%d calls passed, want 2 that reserve 0.16 each", ok)
		}
	})
}

func TestSpentMoneyAdmitsAFreeModel(t *testing.T) {
	runMetered(t, 1, slowModel, func(t *testing.T, m metered) {
		m.limit(0.1, "m=1.25/10")
		m.parallel(1, "/v1/responses", `{"model":"m","input":"long"}`)
		m.put(api.NewCredential{Secret: upstreamSecret, Prices: []string{"m=1.25/10", "local=0/0"}})
		if m.parallel(1, "/v1/responses", `{"model":"m"}`) != 0 || m.parallel(1, "/v1/responses", `{"model":"local"}`) != 1 {
			t.Error("want only the free model to pass")
		}
	})
}

// killDuring kills and restarts the first node while it relays calls.
func (m metered) killDuring(calls int, path, body string) {
	m.Go(func(context.Context) { m.parallel(calls, path, body) })
	m.Advance(time.Second)
	m.Nodes[0].Kill()
	m.Nodes[0].Restart()
	m.AwaitReady()
}

func endlessStream(w http.ResponseWriter, r *http.Request, events ...string) {
	io.Copy(io.Discard, r.Body)
	w.Header().Set("Content-Type", "text/event-stream")
	for _, e := range events {
		fmt.Fprintf(w, "data: %s\n\n", e)
	}
	w.(http.Flusher).Flush()
	<-r.Context().Done()
}

func TestKilledStreamsAreChargedAndAdjusted(t *testing.T) {
	runMetered(t, 3, func(w http.ResponseWriter, r *http.Request) {
		endlessStream(w, r, `{"type":"message_start","message":{"model":"m","usage":{"input_tokens":10,"cache_read_input_tokens":100000,"output_tokens":1}}}`)
	}, func(t *testing.T, m metered) {
		const bill = 0.77
		m.limit(50, "m=5/25/0.5/6.25")
		m.killDuring(13, "/v1/messages", `{"model":"m","stream":true,"max_tokens":64000,"system":"`+strings.Repeat("word ", 80_000)+`"}`)
		got := m.spent()
		t.Logf("charged %g for a bill of %g", got, bill)
		list, err := m.Admin.Charges(t.Context())
		if err != nil || len(list.Charges) != 13 || got < bill/2 || got > 2*bill {
			t.Fatalf("%+v, %v", list, err)
		}
		for _, x := range append(list.Charges, list.Charges...) {
			m.ExpectCode("", m.Admin.AdjustCharge(t.Context(), x.ID, api.ChargeAdjustment{Money: new(0.01), Reason: "invoice"}))
		}
		m.awaitCosts(13, 0.13)
		m.expectSpent(0.13)
		if _, body := m.Nodes[0].Fetch("GET", "/v1/audit?verb=charge_adjust", m.AdminToken, ""); strings.Count(body, "tokens: invoice") != 13 {
			t.Errorf("audit records: %s", body)
		}

		id := list.Charges[0].ID
		for _, bad := range []api.ChargeAdjustment{{Reason: "x"}, {Money: new(1.0)}, {Money: new(-1.0), Reason: "x"}} {
			m.ExpectCode("bad_parameter", m.Admin.AdjustCharge(t.Context(), id, bad))
		}
		m.ExpectCode("charge_not_found", m.Admin.AdjustCharge(t.Context(), "x", api.ChargeAdjustment{Money: new(1.0), Reason: "x"}))
		tenant := m.Nodes[0].ClientWith(m.Token(api.NewToken{Name: "web", Roles: []string{api.RoleAdmin}, FleetID: "web"}))
		raise := api.ChargeAdjustment{Money: new(1.0), Reason: "x"}
		if list, err := tenant.Charges(t.Context()); err != nil || len(list.Charges) > 0 || tenant.AdjustCharge(t.Context(), id, raise) == nil {
			t.Errorf("another fleet can list or adjust charges: %+v, %v", list, err)
		}
		m.ExpectCode("", m.Admin.RemoveBudget(t.Context(), "b"))
		m.limit(50, "m=5/25")
		m.ExpectCode("", m.Admin.AdjustCharge(t.Context(), id, raise))
		m.expectSpent(1.12) // the new budget counts the whole day
	})
}

func TestKilledResponseIsSettledByID(t *testing.T) {
	runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "POST" {
			endlessStream(w, r, `{"type":"response.created","response":{"id":"r","status":"in_progress","model":"m"}}`)
		} else if r.URL.String() == "/openai/responses/r?api-version=1" {
			io.WriteString(w, `{"id":"r","status":"completed",`+meteredUsage+`}`)
		}
	}, func(t *testing.T, m metered) {
		m.limit(1, "m=3/15")
		m.killDuring(1, "/openai/responses?api-version=1", `{"model":"m","stream":true}`)
		m.awaitCosts(1, 0.0045)
		m.expectSpent(0.0045)
	})
}

func TestPendingChargeIsReadFromItsProject(t *testing.T) {
	runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("OpenAI-Project") != "proj_1":
			http.NotFound(w, r)
		case r.Method == "POST":
			io.WriteString(w, `{"id":"r","status":"queued"}`)
		default:
			io.WriteString(w, `{"id":"r","status":"completed",`+meteredUsage+`}`)
		}
	}, func(t *testing.T, m metered) {
		m.limit(1, "m=3/15")
		r, _ := http.NewRequest("POST", m.Nodes[0].URL+"/v1/proxy/models/v1/responses", strings.NewReader(`{"model":"m","background":true}`))
		r.Header.Set("OpenAI-Project", "proj_1")
		resp, err := m.HTTP(m.token).Do(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		m.awaitCosts(1, 0.0045)
	})
}

func TestResultsSettleBatches(t *testing.T) {
	const zeroUsage = `"usage":{"input_tokens":0,"output_tokens":0}`
	for _, x := range []struct {
		path, batch, results string
		money                float64
	}{
		{"/v1/batches", `"status":"completed","output_file_id":"f"`, strings.Repeat(`{"response":{"body":{`+meteredUsage+"}}}\n", 4) + `{"response":null}`, 0.009},
		{"/v1/batches", `"status":"completed","output_file_id":"deleted",` + meteredUsage, "", 0.00225},
		{"/v1/batches", `"status":"failed"`, "", 0},
		{"/v1/messages/batches", `"processing_status":"ended"`, `{"result":{"type":"errored"}}` + "\n" + `{"result":{"message":{` + meteredUsage + `}}}`, 0.00225},
	} {
		var finished atomic.Bool
		runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
			switch path := r.URL.Path; {
			case r.Method == "DELETE":
				finished.Store(false)
			case !finished.Load():
				io.WriteString(w, `{"id":"b","status":"validating",`+zeroUsage+`}`)
			case path == x.path+"/b":
				io.WriteString(w, "{\n"+x.batch+"\n}")
			case path == "/v1/files/f/content" || path == x.path+"/b/results":
				io.WriteString(w, x.results)
			default:
				http.NotFound(w, r)
			}
		}, func(t *testing.T, m metered) {
			m.limit(5, "m=3/15")
			m.post(x.path, `{"requests":[{"params":{"model":"m","max_tokens":100000}}]}`)
			if got := m.spent(); got < 0.75 {
				t.Errorf("the estimate is %g", got)
			}
			finished.Store(true)
			m.Nodes[0].Fetch("DELETE", "/v1/proxy/models"+x.path+"/b", m.token, "")
			m.awaitCosts(1, x.money)
			m.expectSpent(x.money)
		})
	}
}

func TestBackgroundEstimateFollowsSettledUsage(t *testing.T) {
	var created atomic.Int64
	runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/r1") {
			io.WriteString(w, `{"id":"r1","status":"completed","usage":{"input_tokens":1000000,"output_tokens":100000}}`)
		} else {
			fmt.Fprintf(w, `{"id":"r%d","status":"queued"}`, created.Add(1))
		}
	}, func(t *testing.T, m metered) {
		m.limit(5, "m=1/10")
		var passed int64
		for range 6 {
			passed += m.parallel(1, "/v1/responses", `{"model":"m","background":true}`)
			m.Advance(5 * time.Second)
		}
		if passed != 3 {
			t.Errorf("%d calls that cost 2 passed a budget of 5", passed)
		}
	})
}

func TestBackgroundResponseIsSettledAtFormat3(t *testing.T) {
	o := nodetest.Options{Nodes: 1, Secure: true, MaxFormat: func(string) uint8 { return ledger.Format3 }}
	runMeteredWith(t, o, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "POST" {
			io.WriteString(w, `{"id":"r","status":"queued"}`)
		} else {
			io.WriteString(w, `{"id":"r","status":"completed",`+meteredUsage+`}`)
		}
	}, func(t *testing.T, m metered) {
		const request = `{"model":"m","background":true,"max_output_tokens":1000}` // 14 tokens
		m.post("/v1/responses", request)
		m.awaitCosts(1, 0.0045)
		m.post("/v1/responses", request)
		m.Nodes[0].Stop()
		m.Nodes[0].Restart()
		m.awaitCosts(2, 0.0045+14*3e-6+1000*15e-6)
	})
}

func TestUndeclaredModelPathStaysLimited(t *testing.T) {
	runMetered(t, 3, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, `{`+meteredUsage+`}`)
	}, func(t *testing.T, m metered) {
		m.limit(0.001, "m=3/15")
		m.ExpectCode("", nodetest.Err(m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "plain", Origin: m.put(api.NewCredential{}).Origin,
			Header: "x-api-key: @-", Secret: upstreamSecret, Allow: []string{"* /**"}, While: api.WhileRegistered})))
		m.Nodes[0].Fetch("POST", "/v1/proxy/plain/infer", m.token, "{}")
		m.expectSpent(0.015)
		m.RestartAll()
		m.AwaitReady()
		for _, n := range m.Nodes {
			if status, body := n.Fetch("POST", "/v1/proxy/plain/infer", m.token, "{}"); status != http.StatusTooManyRequests {
				t.Errorf("%d %s", status, body)
			}
		}
	})
}

func TestChargeWithoutAFleetBelongsToTheDefaultFleet(t *testing.T) {
	runMetered(t, 1, func(http.ResponseWriter, *http.Request) {}, func(t *testing.T, m metered) {
		m.token = m.Token(api.NewToken{Name: "solo", Roles: []string{api.RoleAgent}, Agents: []string{"solo"}})
		m.post("/v1/messages", `{"model":"m"}`)
		m.Advance(time.Second)
		tenant := m.Nodes[0].ClientWith(m.Token(api.NewToken{Name: "own", Roles: []string{api.RoleAdmin}, FleetID: api.DefaultFleet}))
		if list, err := tenant.Charges(t.Context()); err != nil || len(list.Charges) != 1 || list.Charges[0].FleetID != "" {
			t.Errorf("%+v, %v", list, err)
		}
	})
}

func TestLongAnswerDelaysNoShortOnes(t *testing.T) {
	runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
		out := 40_000
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "max_output_tokens") {
			out = 200
		}
		<-time.After(15 * time.Second)
		fmt.Fprintf(w, `{"usage":{"input_tokens":10,"output_tokens":%d}}`, out)
	}, func(t *testing.T, m metered) {
		m.limit(5, "m=1.25/10")
		m.parallel(1, "/v1/responses", `{"model":"m"}`)
		for _, limit := range []string{"200", "4096"} {
			began := time.Now()
			if ok := m.parallel(30, "/v1/responses", `{"model":"m","max_output_tokens":`+limit+`}`); ok != 30 || time.Since(began) > 16*time.Second {
				t.Errorf("limit %s: %d calls passed in %v", limit, ok, time.Since(began))
			}
		}
	})
}

//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/outage"
)

var searchPause = api.Pause{FleetID: api.DefaultFleet, Capability: "crm:search"}

// toolLimit refuses calls of the tool search until it is lifted.
type toolLimit struct{ impose, lift func(m *crm) }

var toolLimits = map[string]toolLimit{
	"budget": {
		func(m *crm) { m.ok(m.Admin.PutBudget(m.t.Context(), api.Budget{Name: "crm", Calls: 1})) },
		func(m *crm) { m.ok(m.Admin.PutBudget(m.t.Context(), api.Budget{Name: "crm", Calls: 100})) },
	},
	"paused tool": {
		func(m *crm) { m.ok(m.Admin.PauseTasks(m.t.Context(), searchPause)) },
		func(m *crm) { m.ok(m.Admin.ResumeTasks(m.t.Context(), searchPause)) },
	},
	"paused fleet": {
		func(m *crm) { m.ok(m.Admin.PauseTasks(m.t.Context(), api.Pause{FleetID: api.DefaultFleet})) },
		func(m *crm) { m.ok(m.Admin.ResumeTasks(m.t.Context(), api.Pause{FleetID: api.DefaultFleet})) },
	},
}

// The attempt ends like a command of "agent run", which knows nothing of the header.
func TestMCPLimitDefersAFailedAttempt(t *testing.T) {
	for name, limit := range toolLimits {
		t.Run(name, func(t *testing.T) {
			runCRM(t, newEra, func(t *testing.T, m *crm) {
				held := m.hold(0, "public")
				limit.impose(m)
				m.post(1, rawCall("search"), "X-Quorate-Task", held.TaskID) // spends the budget
				m.expectWaitHeader(held.TaskID, rawCall("search"), "limit")
				m.expectWaitHeader(held.TaskID, `{"jsonrpc":"2.0","id":1,"method":"tools/list"}`, "")
				m.Advance(20 * time.Millisecond) // the proxy's notices arrive
				m.raise(held)
				m.expectWaiting(held.TaskID)
				if _, body := m.post(1, rawCall("search")); !strings.Contains(body, `"isError":true`) || strings.Contains(body, "dev.quorate/wait") {
					t.Errorf("a caller without a task: got %s, want a tool error without a wait", body)
				}
				limit.lift(m)
				m.expectWaitHeader(m.resume(held.TaskID).TaskID, rawCall("search"), "")
			})
		})
	}
}

// startDurable submits a task for a Go handler whose steps wait ten minutes in an outage.
func startDurable(t *testing.T, worker *client.Client, run func(func(context.Context)), handler func(context.Context, any) (int, error)) {
	app, err := durable.New(durable.Config{Client: worker, OutageWait: 10 * time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	durable.Task(app, "run:steps", handler)
	run(func(ctx context.Context) { _ = app.Run(ctx, durable.RunConfig{AgentID: "b2"}) })
}

var stepsTask = api.TaskSpec{Action: "run", Target: "steps"}

func TestGoStepsWaitForAToolLimit(t *testing.T) {
	for _, name := range []string{"budget", "paused tool"} {
		t.Run(name, func(t *testing.T) {
			runCRM(t, newEra, func(t *testing.T, m *crm) {
				worker := m.Nodes[0].ClientWith(m.token)
				p := durable.SharedProxy(worker, "crm")
				defer p.HTTPClient.CloseIdleConnections()
				session := m.connectWith(p.BaseURL, p.HTTPClient)
				defer session.Close()
				toolLimits[name].impose(m)
				startDurable(t, worker, m.Go, func(ctx context.Context, _ any) (int, error) {
					for i := range 4 {
						_, err := durable.Do(ctx, fmt.Sprint("search", i), func(ctx context.Context) (bool, error) {
							_, err := session.CallTool(ctx, &mcp.CallToolParams{Name: "search", Arguments: map[string]int{"page": i}})
							return err == nil, nil // the wait does not depend on the handler
						})
						if err != nil {
							return i, err
						}
					}
					return 4, nil
				})
				task := m.Submit(stepsTask)
				m.Advance(70 * time.Second)
				if got := m.Task(task); got.State == "completed" || got.Attempts > 1 || !strings.Contains(got.LastError, "deferred") {
					t.Fatalf("got %s after %d attempts (%s), want a deferral", got.State, got.Attempts, got.LastError)
				}
				toolLimits[name].lift(m)
				m.Advance(30 * time.Second)
				m.AwaitState(task, "completed")
				m.expectRuns("search", "search", "search", "search")
			})
		})
	}
}

func TestGoToolLimitRepeatsNoUnsavedCall(t *testing.T) {
	for _, inStep := range []bool{true, false} {
		t.Run(fmt.Sprint("in a step: ", inStep), func(t *testing.T) {
			runCRM(t, newEra, func(t *testing.T, m *crm) {
				worker := m.Nodes[0].ClientWith(m.token)
				p := durable.SharedProxy(worker, "crm")
				defer p.HTTPClient.CloseIdleConnections()
				session := m.connectWith(p.BaseURL, p.HTTPClient)
				defer session.Close()
				toolLimits["budget"].impose(m)
				searchAll := func(ctx context.Context) (int, error) {
					for i := range 4 {
						if _, err := session.CallTool(ctx, &mcp.CallToolParams{Name: "search", Arguments: map[string]int{"page": i}}); err != nil {
							return i, err
						}
					}
					return 4, nil
				}
				startDurable(t, worker, m.Go, func(ctx context.Context, _ any) (int, error) {
					if inStep {
						return durable.Do(ctx, "searches", searchAll)
					}
					return searchAll(ctx)
				})
				task := m.Submit(stepsTask)
				m.Advance(70 * time.Second)
				if got := m.Task(task); got.State != "running" {
					t.Fatalf("got %s (%s), want a task that keeps its worker", got.State, got.LastError)
				}
				toolLimits["budget"].lift(m)
				m.AwaitState(task, "completed")
				m.expectRuns("search", "search", "search", "search")
			})
		})
	}
}

// readingStep returns a handler whose step posts a body, and takes an error event for an outage as the model clients do.
func readingStep(credential, path, body string) func(context.Context, any) (int, error) {
	return func(ctx context.Context, _ any) (int, error) {
		return durable.Do(ctx, "call", readingCall(credential, path, body))
	}
}

func readingCall(credential, path, body string) func(context.Context) (int, error) {
	return func(ctx context.Context) (int, error) {
		p, err := durable.Proxy(ctx, credential)
		if err != nil {
			return 0, err
		}
		request, _ := http.NewRequestWithContext(ctx, "POST", p.BaseURL+path, strings.NewReader(body))
		request.Header.Set("Content-Type", "application/json")
		request.Close = true
		response, err := p.HTTPClient.Do(request)
		if err != nil {
			return 0, err
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		if err != nil || response.StatusCode >= 400 || strings.Contains(string(text), "overloaded_error") {
			return 0, client.Outage(fmt.Errorf("status %d, error %v", response.StatusCode, err))
		}
		return len(text), nil
	}
}

func TestStepDoesNotWaitForAChargedStream(t *testing.T) {
	const (
		start = `data: {"type":"message_start","message":{"usage":{"input_tokens":9}}}` + "\n\n"
		text  = `data: {"type":"content_block_delta","delta":{"type":"text_delta","text":"Hi"}}` + "\n\n"
		fault = `data: {"type":"error","error":{"type":"overloaded_error"}}` + "\n\n"
	)
	for name, x := range map[string]struct {
		events      string
		cut, outage bool
	}{
		"an error after text":  {events: start + text + fault},
		"a cut after text":     {events: start + text, cut: true},
		"an error before text": {events: start + fault, outage: true},
	} {
		t.Run(name, func(t *testing.T) {
			var calls atomic.Int32
			runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
				calls.Add(1)
				io.Copy(io.Discard, r.Body)
				w.Header().Set("Content-Type", "text/event-stream")
				io.WriteString(w, x.events)
				http.NewResponseController(w).Flush()
				if x.cut {
					panic(http.ErrAbortHandler)
				}
			}, func(t *testing.T, m metered) {
				startDurable(t, m.Nodes[0].ClientWith(m.token), m.Go, readingStep("models", "/v1/messages", `{"model":"m","stream":true}`))
				id := m.Submit(stepsTask)
				m.Advance(2 * time.Minute)
				task := m.Task(id)
				if x.outage && (task.State == "failed" || task.Attempts > 1) {
					t.Errorf("got %s after %d attempts, want a wait", task.State, task.Attempts)
				}
				if !x.outage && (task.State != "failed" || calls.Load() != 6) {
					t.Errorf("got %s after %d calls, want failed after 6", task.State, calls.Load())
				}
			})
		})
	}
}

func TestStepDoesNotWaitForAToolThatMayHaveRun(t *testing.T) {
	for name, respond := range map[string]func(http.ResponseWriter){
		"a gateway's timeout": func(w http.ResponseWriter) { w.WriteHeader(http.StatusGatewayTimeout) },
		"a reset":             func(http.ResponseWriter) { panic(http.ErrAbortHandler) },
		"a cut stream": func(w http.ResponseWriter) {
			w.Header().Set("Content-Type", "text/event-stream")
			io.WriteString(w, ": working\n\n")
			http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runScriptedCRM(t, func(t *testing.T, s *scriptedCRM) {
				var calls atomic.Int32
				s.serve(func(w http.ResponseWriter, _ *http.Request) {
					calls.Add(1)
					respond(w)
				})
				startDurable(t, s.Nodes[0].ClientWith(s.token), s.Go, readingStep("crm", "/mcp", rawCall("search")))
				id := s.Submit(stepsTask)
				s.Advance(time.Minute)
				if task := s.Task(id); task.State != "failed" || calls.Load() != 6 {
					t.Errorf("got %s after %d calls, want failed after 6", task.State, calls.Load())
				}
			})
		})
	}
}

func TestSpendCapWithoutStatus429IsAnOutage(t *testing.T) {
	rows := map[string]outageRow{
		"no code":       {Status: 400, Body: `{"error":{"type":"invalid_request_error","message":"Your credit balance is too low."}}`},
		"code":          {Status: 400, Outage: true, Body: `{"error":{"code":"billing_hard_limit_reached"}}`},
		"detailed code": {Status: 400, Outage: true, Body: `{"error":{"details":{"error_code":"enforced_spend_limit_reached"}}}`},
		"billing":       {Status: 402, Outage: true, Body: `{"type":"error","error":{"type":"billing_error"}}`},
		"numeric code":  {Status: 402, Outage: true, Body: `{"error":{"code":402,"message":"Insufficient credits"}}`},
	}
	runMetered(t, 1, tableProvider(rows), func(t *testing.T, m metered) {
		for name, x := range rows {
			id := m.Submit(noRetries)
			l := m.longLease()
			if got := m.callFor(l, name, time.Minute).Header.Get(outage.Header); (got == "true") != x.Outage {
				t.Errorf("%s: got the header %q, want an outage: %t", name, got, x.Outage)
			}
			if task := m.failAttempt(l, false); (task.State != "failed") != x.Outage {
				t.Errorf("%s: got %s, want a deferral: %t", name, task.State, x.Outage)
			}
			m.Admin.Cancel(t.Context(), id, "")
		}
		m.Submit(noRetries)
		l := m.longLease()
		payments := api.NewCredential{Name: "pay", Origin: m.put(api.NewCredential{}).Origin, Header: "Authorization: Bearer @-", Secret: upstreamSecret, Allow: []string{"* /**"}}
		m.ExpectCode("", nodetest.Err(m.Admin.PutCredential(t.Context(), payments)))
		status, _ := m.Nodes[0].Fetch("POST", "/v1/proxy/pay/v1/charges", m.token, `{"amount":5}`, "X-Fault", "billing", "X-Quorate-Task", l.TaskID)
		if task := m.failAttempt(l, false); status != 402 || task.State != "failed" {
			t.Errorf("a declined payment: got status %d and %s, want 402 and failed", status, task.State)
		}
	})
}

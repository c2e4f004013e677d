//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

func TestToolLimitDoesNotOutlastACallersTimeout(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		worker := m.Nodes[0].ClientWith(m.token)
		p := durable.SharedProxy(worker, "crm")
		defer p.HTTPClient.CloseIdleConnections()
		session := m.connectWith(p.BaseURL, p.HTTPClient)
		defer session.Close()
		toolLimits["paused tool"].impose(m)
		callBoth := func(ctx context.Context) (int, error) {
			for _, name := range []string{"Files.read/v2", "search"} {
				if _, err := session.CallTool(ctx, &mcp.CallToolParams{Name: name}); err != nil {
					return 0, err
				}
			}
			return 2, nil
		}
		startDurable(t, worker, m.Go, func(ctx context.Context, _ any) (int, error) {
			if _, err := durable.Do(ctx, "timed step", callBoth, durable.Timeout(5*time.Second)); err != nil {
				return 0, err
			}
			return durable.Do(ctx, "timed calls", func(ctx context.Context) (int, error) {
				ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
				defer cancel()
				return callBoth(ctx)
			})
		})
		m.AwaitState(m.Submit(stepsTask), "completed")
		m.expectRuns("Files.read/v2", "Files.read/v2")
	})
}

func TestWaitInPlaceRepeatsNoWork(t *testing.T) {
	for _, name := range []string{"step", "handler", "model", "other error"} {
		t.Run(name, func(t *testing.T) {
			runCRM(t, newEra, func(t *testing.T, m *crm) {
				origin := m.NewHost().Serve(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") }))
				m.ok(m.Admin.PutCredential(t.Context(), api.NewCredential{
					Name: "models", Origin: origin, Secret: upstreamSecret, While: api.WhileTask,
					Header: "X-Api-Key: @-", Allow: []string{"POST /v1/messages"},
				}))
				worker := m.Nodes[0].ClientWith(m.token)
				p := durable.SharedProxy(worker, "crm")
				defer p.HTTPClient.CloseIdleConnections()
				session := m.connectWith(p.BaseURL, p.HTTPClient)
				defer session.Close()
				toolLimits["paused tool"].impose(m)
				var runs atomic.Int32
				callBoth := func(ctx context.Context) (_ int, err error) {
					if runs.Add(1) > 1 {
						return 0, nil
					}
					if name == "model" {
						_, err = readingCall("models", "/v1/messages", `{"model":"m"}`)(ctx)
					} else {
						_, err = session.CallTool(ctx, &mcp.CallToolParams{Name: "Files.read/v2"})
					}
					if err != nil {
						t.Errorf("the first call: %v", err)
					}
					ctx, cancel := context.WithCancel(ctx)
					defer time.AfterFunc(5*time.Second, cancel).Stop()
					_, err = session.CallTool(ctx, &mcp.CallToolParams{Name: "search"})
					if !errors.Is(err, context.Canceled) {
						t.Errorf("the paused tool's call returned %v, want it to wait until it is cancelled", err)
					}
					if name == "other error" {
						err = io.ErrShortWrite
					}
					return 0, err
				}
				startDurable(t, worker, m.Go, func(ctx context.Context, _ any) (int, error) {
					if name == "handler" {
						return callBoth(ctx)
					}
					return durable.Do(ctx, "both", callBoth)
				})
				id := m.Submit(stepsTask)
				m.Advance(time.Minute)
				if name == "other error" || name == "model" { // these are retried as usual
					m.AwaitState(id, "completed")
					return
				}
				if got := runs.Load(); got != 1 {
					t.Fatalf("the function ran %d times, want 1", got)
				}
				m.AwaitState(id, "failed")
			})
		})
	}
}

func TestWaitInPlaceNeedsNoSlot(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		worker := m.Nodes[0].ClientWith(m.token)
		p := durable.SharedProxy(worker, "crm")
		defer p.HTTPClient.CloseIdleConnections()
		session := m.connectWith(p.BaseURL, p.HTTPClient)
		defer session.Close()
		toolLimits["paused tool"].impose(m)
		app, err := durable.New(durable.Config{Client: worker})
		m.ok(app, err)
		durable.Task(app, "run:steps", func(ctx context.Context, tools []string) (int, error) {
			for _, name := range tools {
				if _, err := session.CallTool(ctx, &mcp.CallToolParams{Name: name}); err != nil {
					return 0, err
				}
			}
			return len(tools), nil
		})
		m.Go(func(ctx context.Context) { _ = app.Run(ctx, durable.RunConfig{AgentID: "b2", Slots: 1}) })
		waiting := m.Submit(api.TaskSpec{Action: "run", Target: "steps", Input: []byte(`["Files.read/v2", "search"]`)})
		m.AwaitState(waiting, "running")
		other, err := m.Admin.Task(t.Context(), m.Submit(api.TaskSpec{Action: "run", Target: "steps", Input: []byte(`[]`)}), 20*time.Second)
		if err != nil || other.State != "completed" {
			t.Errorf("during the pause, another task is %s (%v), want completed", other.State, err)
		}
		toolLimits["paused tool"].lift(m)
		m.AwaitState(waiting, "completed")
		m.expectRuns("Files.read/v2", "search")
	})
}

func TestInterruptedCallHidesNoOtherOutage(t *testing.T) {
	unavailable := &http.Response{StatusCode: http.StatusServiceUnavailable, Header: http.Header{"Server": {"store"}}, Body: http.NoBody}
	for name, failure := range map[string]error{
		"a refused connection": &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED},
		"status 503":           client.CheckResponse(unavailable),
	} {
		t.Run(name, func(t *testing.T) {
			runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
				io.Copy(io.Discard, r.Body)
				w.Header().Set("Content-Type", "text/event-stream")
				io.WriteString(w, `data: {"type":"content_block_delta","delta":{"type":"text_delta","text":"Hi"}}`+"\n\n")
				http.NewResponseController(w).Flush()
				panic(http.ErrAbortHandler)
			}, func(t *testing.T, m metered) {
				recovery := time.Now().Add(time.Minute)
				ask := readingCall("models", "/v1/messages", `{"model":"m","stream":true}`)
				startDurable(t, m.Nodes[0].ClientWith(m.token), m.Go, func(ctx context.Context, _ any) (int, error) {
					return durable.Do(ctx, "store", func(ctx context.Context) (int, error) {
						_, _ = ask(ctx) // the model's text is optional
						if time.Now().Before(recovery) {
							return 0, failure
						}
						return 1, nil
					})
				})
				id := m.Submit(stepsTask)
				m.Advance(2 * time.Minute)
				m.AwaitState(id, "completed")
			})
		})
	}
}

//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func askThrough(ctx context.Context, p client.Proxy) (int, error) {
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, p.BaseURL+"/v1/messages", strings.NewReader(`{"model":"m"}`))
	resp, err := p.HTTPClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	return resp.StatusCode, client.CheckResponse(resp)
}

// The items of a map and an effect are children with their own leases. The client's first node is killed meanwhile.
func TestSharedClientChargesEachLease(t *testing.T) {
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		k.put(api.NewCredential{While: api.WhileLease})
		app, err := durable.New(durable.Config{Client: k.Nodes[0].ClientWith(k.token)})
		k.ExpectCode("", err)
		model := durable.SharedProxy(app.Client(), "models")
		defer model.HTTPClient.CloseIdleConnections()
		ask := func(ctx context.Context, calls int) (string, error) {
			for range calls {
				if _, err := askThrough(ctx, model); err != nil {
					return "", err
				}
			}
			return durable.Current(ctx).ID, nil
		}
		notDone := func(context.Context, int) (string, bool, error) { return "", false, nil }
		item, effect := durable.Task(app, "ask:item", ask), durable.Effect(app, "ask:effect", ask, notDone)
		calls := []int{9, 1, 1, 2}
		started, killed := make(chan struct{}), make(chan struct{})
		noteStart := sync.OnceFunc(func() { close(started) })
		durable.Task(app, "ask:all", func(ctx context.Context, _ any) ([]string, error) {
			_, err1 := durable.Do(ctx, "own", func(ctx context.Context) (string, error) {
				noteStart()
				<-killed
				return ask(ctx, 1)
			})
			items, err2 := durable.Map(ctx, "items", item, calls[:3])
			var ids []string
			for _, x := range items {
				ids = append(ids, x.Value)
			}
			last, err3 := durable.Call(ctx, "effect", effect, calls[3])
			return append(ids, last), errors.Join(err1, err2, err3)
		})
		k.ExpectCode("", nodetest.Err(k.Admin.PutFleet(t.Context(), api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"ask:effect"}})))
		k.Go(func(ctx context.Context) { _ = app.Run(ctx, durable.RunConfig{AgentID: "b2"}) })
		parent := k.Submit(api.TaskSpec{Action: "ask", Target: "all"})
		<-started
		k.Nodes[0].Kill()
		close(killed)

		var ids []string
		k.ExpectCode("", json.Unmarshal(k.AwaitState(parent, "completed").Result, &ids))
		want := map[string]uint64{parent: 1}
		for i, count := range calls {
			want[ids[i]] = uint64(count)
		}
		k.expectCalls(want)
	})
}

func TestSharedClientSendsNoKeyBeforeTheUpgrade(t *testing.T) {
	o := nodetest.Options{Nodes: 1, Secure: true, MaxFormat: func(string) uint8 { return ledger.Format6 }}
	runMeteredWith(t, o, faultyProvider, func(t *testing.T, m metered) {
		worker := m.Nodes[0].ClientWith(m.token)
		model := durable.SharedProxy(worker, "models")
		defer model.HTTPClient.CloseIdleConnections()
		m.Nodes[0].MustSubmitMany(4, api.TaskSpec{Action: "ask", Target: "model"})
		m.StartWorker(worker, client.WorkConfig{Manifest: nodetest.Manifest("b2", 0, "ask:model"), Concurrency: 4, Handler: func(ctx context.Context, task *client.Task) (any, error) {
			if worker.TaskKey(task.Lease) != m.token {
				t.Error("got a task key, want the plain token")
			}
			return askThrough(ctx, model)
		}})
		if rows := awaitCosts(m.Cluster, api.CostFilter{By: "task"}, 4).Costs; len(rows) != 4 {
			t.Errorf("got %+v, want one call for each task", rows)
		}
	})
}

func TestUnnamedCallsOfAPrefetchingWorker(t *testing.T) {
	for slots, want := range map[int]int{1: 4, 4: 0} {
		runKeyCluster(t, func(t *testing.T, k keyCluster) {
			k.AwaitPlacement() // a leadership transfer would delay an outcome past the next call
			k.Nodes[0].MustSubmitMany(4, api.TaskSpec{Action: "ask", Target: "model"})
			k.StartWorker(k.Nodes[0].ClientWith(k.token), client.WorkConfig{Manifest: nodetest.Manifest("b2", 0, "ask:model"), Concurrency: slots, Credit: 4,
				Handler: func(context.Context, *client.Task) (any, error) {
					k.Advance(20 * time.Millisecond) // the node learns of the previous outcome
					if took := k.timeCall(k.token); took > 40*time.Millisecond {
						t.Errorf("with %d slots, a call takes %v, want no wait for the report of a start", slots, took)
					}
					k.Advance(time.Second)
					return nil, nil
				}})
			charged := 0
			for _, row := range awaitCosts(k.Cluster, api.CostFilter{By: "task"}, 4).Costs {
				if row.TaskID != "" {
					charged++
				}
			}
			if charged != want {
				t.Errorf("with %d slots, %d tasks are charged, want %d", slots, charged, want)
			}
		})
	}
}

// startSharedWorker starts a worker whose handlers share one MCP session, and submits a task for it.
func (m *crm) startSharedWorker(handler func(context.Context, *mcp.ClientSession) (any, error)) (task string) {
	m.ok(m.Admin.PutCredential(m.t.Context(), api.NewCredential{Name: "crm", While: api.WhileLease}))
	worker := m.Nodes[1].ClientWith(m.token)
	p := durable.SharedProxy(worker, "crm")
	transport := &mcp.StreamableClientTransport{Endpoint: p.BaseURL + "/mcp", HTTPClient: p.HTTPClient}
	session, err := mcp.NewClient(&mcp.Implementation{Name: "agent", Version: "1"}, nil).Connect(m.t.Context(), transport, &mcp.ClientSessionOptions{ProtocolVersion: m.era})
	m.ok(nil, err)
	m.t.Cleanup(func() { session.Close() })
	m.StartWorker(worker, client.WorkConfig{Manifest: nodetest.Manifest("b2", 0, "use:tool"),
		Handler: func(ctx context.Context, _ *client.Task) (any, error) { return handler(ctx, session) }})
	return m.Submit(api.TaskSpec{Action: "use", Target: "tool"})
}

func callToolText(ctx context.Context, session *mcp.ClientSession, tool string) (string, error) {
	result, err := session.CallTool(ctx, &mcp.CallToolParams{Name: tool, Arguments: json.RawMessage(`{"amount":500}`)})
	if err != nil {
		return "", err
	}
	return result.Content[0].(*mcp.TextContent).Text, nil
}

func (m *crm) expectFirstAttempt(task, result string) {
	m.t.Helper()
	if got := m.AwaitState(task, "completed"); got.Attempts != 1 || !strings.Contains(string(got.Result), result) {
		m.t.Errorf("got %s after %d attempts, want %q after one", got.Result, got.Attempts, result)
	}
}

func TestSharedClientWaitsForAnApproval(t *testing.T) {
	for era, inStep := range map[string]bool{oldEra: false, newEra: true} {
		runCRM(t, era, func(t *testing.T, m *crm) {
			task := m.startSharedWorker(func(ctx context.Context, session *mcp.ClientSession) (any, error) {
				loop := func(ctx context.Context) (string, error) { // it goes on after an error, as an agent does
					text, _ := callToolText(ctx, session, "refund")
					_, _ = callToolText(ctx, session, "send")
					return text, nil
				}
				if inStep {
					return durable.Do(ctx, "loop", loop)
				}
				return loop(ctx)
			})
			request := m.awaitActions("refund", "awaiting_approval")[0]
			m.AwaitState(task, "submitted")
			m.Advance(20 * time.Second)
			m.expectRuns()
			m.approve(request.TaskID)
			m.expectFirstAttempt(task, "ran refund")
			m.expectRuns("refund", "send")
		})
	}
}

func TestSharedClientWaitsForAServer(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		moveTo := func(origin string) {
			m.ExpectCode("", nodetest.Err(m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "crm", Origin: origin, Secret: upstreamSecret})))
		}
		down := "http://" + m.NewHost().IP() + ":9"
		var began atomic.Bool
		task := m.startSharedWorker(func(ctx context.Context, session *mcp.ClientSession) (any, error) {
			if !began.Swap(true) {
				moveTo(down)
			}
			return durable.Do(ctx, "search", func(ctx context.Context) (string, error) { return callToolText(ctx, session, "search") })
		})
		m.Advance(40 * time.Second)
		moveTo(m.NewHost().Serve(m.handler()))
		m.Advance(30 * time.Second)
		m.expectFirstAttempt(task, "ran search")
	})
}

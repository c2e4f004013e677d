//go:build integration

package clustertest_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestCachedClientOutlastsACancellation(t *testing.T) {
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		first, second := k.start(0, api.TaskSpec{}), k.start(0, api.TaskSpec{})
		expectCached := func(status int) {
			t.Helper()
			k.expect(status, k.key(first)+"~r")
			k.expect(status, k.key(first)+"~r", "X-Quorate-Task", first.TaskID)
			k.expect(status, k.token, "X-Quorate-Task", first.TaskID)
		}
		k.ExpectCode("", nodetest.Err(k.Admin.Cancel(t.Context(), first.TaskID, "")))
		expectCached(http.StatusForbidden) // its handler still runs

		report := api.Settlement{TaskID: first.TaskID, Epoch: first.Epoch, Verdict: api.VerdictFail}
		k.ExpectCode("", nodetest.Err(k.Nodes[0].Settle(t.Context(), "b1", []api.Settlement{report})))
		expectCached(http.StatusOK)
		k.expect(http.StatusForbidden, k.key(first))
		k.expectCalls(map[string]uint64{second.TaskID: 3})

		k.put(api.NewCredential{While: api.WhileLease})
		expectCached(http.StatusForbidden)
		k.put(api.NewCredential{While: api.WhileRegistered})
		k.Nodes[0].MustSettle("b1", second, api.VerdictComplete)
		expectCached(http.StatusForbidden) // no task can have made the call
	})
}

func TestCachedClientOfAGoWorkerOutlastsACancellation(t *testing.T) {
	type handler = func(context.Context, any) (any, error)
	for name, start := range map[string]func(keyCluster, handler){
		"App.Run": func(k keyCluster, h handler) {
			app, err := durable.New(durable.Config{Client: k.Nodes[0].ClientWith(k.token)})
			k.ExpectCode("", err)
			durable.Task(app, "ask:model", h)
			k.Go(func(ctx context.Context) { _ = app.Run(ctx, durable.RunConfig{AgentID: "b2"}) })
		},
		"Client.Work": func(k keyCluster, h handler) {
			k.StartWorker(k.Nodes[0].ClientWith(k.token), client.WorkConfig{Manifest: nodetest.Manifest("b2", 0, "ask:model"),
				Handler: func(ctx context.Context, _ *client.Task) (any, error) { return h(ctx, nil) }})
		},
	} {
		t.Run(name, func(t *testing.T) {
			runKeyCluster(t, func(t *testing.T, k keyCluster) {
				contexts := make(chan context.Context)
				start(k, func(ctx context.Context, _ any) (any, error) {
					contexts <- ctx
					<-ctx.Done()
					return nil, ctx.Err()
				})
				id := k.Submit(api.TaskSpec{Action: "ask", Target: "model"})
				first := <-contexts
				cached, err := durable.Proxy(first, "models")
				k.ExpectCode("", err)
				k.ExpectCode("", nodetest.Err(k.Admin.Cancel(t.Context(), id, "")))
				k.Advance(3 * time.Second)

				id = k.Submit(api.TaskSpec{Action: "ask", Target: "model"})
				for ctx, want := range map[context.Context]int{<-contexts: 200, t.Context(): 200, context.WithoutCancel(first): 403} {
					if got, err := askThrough(ctx, cached); got != want {
						t.Errorf("with a context of type %T: got %d (%v), want %d", ctx, got, err, want)
					}
				}
				k.expectCalls(map[string]uint64{id: 2})
				k.ExpectCode("", nodetest.Err(k.Admin.Cancel(t.Context(), id, "")))
			})
		})
	}
}

func TestStopReportOutlastsItsNode(t *testing.T) {
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		first := k.start(0, api.TaskSpec{})
		k.start(2, api.TaskSpec{})
		k.ExpectCode("", nodetest.Err(k.Admin.Cancel(t.Context(), first.TaskID, "")))
		_, err := k.Nodes[0].ClientWith(k.token).Suspend(t.Context(), first.TaskID, api.SuspendRequest{AgentID: "b1", Epoch: first.Epoch})
		k.ExpectCode("bad_state", err)
		k.expect(http.StatusOK, k.key(first)+"~r")
		k.Nodes[0].Kill()
		k.Advance(3 * time.Second)
		k.expect(http.StatusOK, k.key(first)+"~r")
		k.Nodes[0].Restart()
		k.AwaitReady()
		k.expect(http.StatusOK, k.key(first)+"~r")
	})
}

// The worker gives up an unrenewed lease before the cluster does.
func TestStopReportSparesACompletionJustBeforeTheLeaseExpires(t *testing.T) {
	runKeyCluster(t, func(t *testing.T, k keyCluster) {
		host := k.NewHost()
		worker := host.Client(client.Config{Token: k.token})
		app, err := durable.New(durable.Config{Client: worker})
		k.ExpectCode("", err)
		refund := durable.Task(app, "refund:it", func(context.Context, int) (int, error) { return 0, nil })
		for name, use := range map[string]func(context.Context) error{
			"the proxy": func(ctx context.Context) error { return nodetest.Err(durable.Proxy(ctx, "models")) },
			"an undo":   func(ctx context.Context) error { return durable.Undo(ctx, "charge", refund, 1) },
		} {
			k.Submit(api.TaskSpec{Action: "do", Target: "it", LeaseSeconds: 20})
			perform := func(ctx context.Context) api.Settlement {
				k.ExpectCode("", use(ctx))
				host.Unplug()
				<-ctx.Done()
				host.Plug()
				return api.Settlement{Verdict: api.VerdictComplete}
			}
			_, state, err := worker.RunAttempt(t.Context(), client.Attempt{AgentID: "b1", Lease: k.Nodes[0].MustLease("b1"), Perform: perform})
			if state != "completed" {
				t.Errorf("with %s, the task is %q (%v), want completed", name, state, err)
			}
		}
	})
}

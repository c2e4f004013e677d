//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestEffectServesAsARollback(t *testing.T) {
	for _, trouble := range []string{"none", "lost response", "declined"} {
		t.Run(trouble, func(t *testing.T) {
			nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
				ctx := t.Context()
				p := newProgram(c)
				var books events
				var declined atomic.Bool
				declined.Store(trouble == "declined")
				charge := durable.Effect(p.App, "charge:x", func(context.Context, string) (int, error) { return 1, nil }, nil)
				durable.Effect(p.App, "refund:x", func(ctx context.Context, order string) (int, error) {
					if declined.Load() {
						return 0, client.Permanent(client.NotDone(errDown))
					}
					var about struct{ Result int }
					_ = json.Unmarshal(durable.Current(ctx).Context, &about) // the books show a failure
					fmt.Fprintf(&books, "refund %s %d", order, about.Result)
					if trouble == "lost response" {
						return 0, errDown
					}
					return 0, nil
				}, func(context.Context, string) (int, bool, error) { return 0, true, nil })
				p.start("")
				h, err := charge.Submit(ctx, "a", durable.Spec(func(s *api.TaskSpec) { s.Rollback = json.RawMessage(`{"action":"refund"}`) }))
				must(t, err)
				must(t, nodetest.Err(h.Result(ctx)))
				must(t, nodetest.Err(c.Admin.Rollback(ctx, h.ID, "ann", "")))
				if declined.Load() {
					c.AwaitState(h.ID, "failed")
					expectAdvice(c, h.ID, "quorate task retry "+h.ID)
					declined.Store(false)
					must(t, h.Retry(ctx, ""))
				}
				c.AwaitState(h.ID, "rolled_back")
				books.expect(t, "refund a 1")
			})
		})
	}
}

func expectAdvice(c *nodetest.Cluster, id, want string) {
	why, err := c.Admin.Why(c.T().Context(), id)
	must(c.T(), err)
	if !strings.Contains(strings.Join(why.Details, "\n"), want) {
		c.T().Errorf("the advice is %q, want %q", why.Details, want)
	}
}

func TestErasedEffectHasNoResult(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		p := newProgram(c)
		var books events
		charge := durable.Effect(p.App, "charge:x", func(_ context.Context, s string) (int, error) { return books.Write([]byte(s)) }, nil)
		p.start("")
		first, err := charge.Submit(ctx, "a", durable.Key("order"))
		must(t, err)
		must(t, nodetest.Err(first.Result(ctx)))
		must(t, nodetest.Err(c.Admin.Erase(ctx, first.ID, "")))
		duplicate, err := charge.Submit(ctx, "a", durable.Key("order"))
		must(t, err)
		if _, err := duplicate.Result(ctx); !strings.Contains(fmt.Sprint(err), "erased") {
			t.Errorf("the duplicate got %v, want an error about the erased result", err)
		}
		books.expect(t, "a")
	})
}

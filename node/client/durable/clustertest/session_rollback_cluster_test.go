//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// declareOrder returns a workflow that charges by the route in its input, and saves the refund as an undo.
func declareOrder(app *durable.App, books *events) *durable.Declared[string, int] {
	effect := func(name string) *durable.Declared[string, int] {
		return durable.Effect(app, name+":x", func(context.Context, string) (int, error) { return books.Write([]byte(name)) }, nil)
	}
	charge, refund, mail := effect("charge"), effect("refund"), effect("mail")
	checkout := durable.Task(app, "checkout:x", func(ctx context.Context, s string) (int, error) { return durable.Call(ctx, "charge", charge, s) })
	return durable.Task(app, "order:x", func(ctx context.Context, route string) (int, error) {
		if err := durable.Undo(ctx, "pay", refund, route); err != nil {
			return 0, err
		}
		switch route {
		case "map":
			return 0, nodetest.Err(durable.Map(ctx, "pay", charge, []string{route}))
		case "grandchild":
			return durable.Call(ctx, "pay", checkout, route)
		}
		_, err := durable.Call(ctx, "pay", charge, route)
		switch {
		case err != nil:
		case route == "fails":
			err = client.Permanent(errDown)
		case route == "mails":
			_, err = durable.Call(ctx, "mail", mail, route)
		}
		return 0, err
	})
}

func TestSessionRollbackKnowsTheUndoOfAnEffect(t *testing.T) {
	for _, route := range []string{"call", "map", "grandchild", "fails", "mails"} {
		t.Run(route, func(t *testing.T) {
			nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
				ctx := t.Context()
				p := newProgram(c)
				var books events
				order := declareOrder(p.App, &books)
				p.start("")
				h, err := order.Submit(ctx, route, durable.Spec(func(s *api.TaskSpec) { s.SessionID = "trip" }))
				must(t, err)
				_, _ = h.Result(ctx) // one route fails
				saga, err := c.Admin.RollbackSession(ctx, "trip", api.SessionRollback{By: "ann"})
				want := "charge, refund"
				switch route {
				case "fails":
					c.ExpectCode("nothing_to_roll_back", err)
					books.expect(t, want)
					return
				case "mails":
					if text := fmt.Sprint(err); !strings.Contains(text, "has 1 completed steps") || !strings.Contains(text, "--skip-irreversible") {
						t.Fatalf("got %v, want a refusal that names only the mail, and the flag", err)
					}
					want = "charge, mail, refund"
					saga, err = c.Admin.RollbackSession(ctx, "trip", api.SessionRollback{By: "ann", SkipIrreversible: true})
				}
				must(t, err)
				c.AwaitState(saga.TaskID, "rolled_back")
				books.expect(t, want)
			})
		})
	}
}

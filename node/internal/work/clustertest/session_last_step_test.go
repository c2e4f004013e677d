//go:build integration

package clustertest_test

import (
	"encoding/json"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestStepWithNothingToUndoRollsBackItsSession(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("w", "book:hotel", "cancel:hotel", "send:tickets")
		booking := c.Submit(api.TaskSpec{Action: "book", Target: "hotel", SessionID: "trip", Rollback: json.RawMessage(`{"action":"cancel"}`)})
		c.Settle("w", c.Lease("w"), api.Settlement{Verdict: api.VerdictComplete})

		last := api.TaskSpec{Action: "send", Target: "tickets", Rollback: json.RawMessage(`{"on_failure":"session"}`)}
		c.ExpectCode("invalid_terms", nodetest.Err(c.Admin.Submit(t.Context(), last)))
		last.SessionID = "trip"
		id := c.Submit(last)
		c.Settle("w", c.Lease("w"), api.Settlement{Verdict: api.VerdictFail, NoRetry: true})

		undo := c.Lease("w")
		if undo.ParentTaskID != booking {
			t.Fatalf("got %s:%s of %q, want the rollback of %s", undo.Action, undo.Target, undo.ParentTaskID, booking)
		}
		c.Settle("w", undo, api.Settlement{Verdict: api.VerdictComplete})
		c.AwaitState(booking, "rolled_back")
		c.AwaitState(id, "failed")

		last.SessionID = "sent"
		c.Submit(last)
		c.Settle("w", c.Lease("w"), api.Settlement{Verdict: api.VerdictComplete})
		c.Submit(api.TaskSpec{Action: "book", Target: "hotel", SessionID: "sent", Rollback: json.RawMessage(`{"action":"cancel"}`)})
		c.Settle("w", c.Lease("w"), api.Settlement{Verdict: api.VerdictComplete})
		c.ExpectCode("irreversible", nodetest.Err(c.Nodes[0].RollbackSession(t.Context(), "sent", api.SessionRollback{By: "ann"})))
	})
}

package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// withdraw withdraws the verdicts of a run, or of all runs of a set.
func (c *evalCmd) withdraw(ctx context.Context, con console, cl *client.Client) error {
	f := api.TaskFilter{FleetID: c.Fleet, States: []string{"completed"}, Limit: api.MaxPage}
	if !strings.HasPrefix(c.Withdraw, "sha256:") {
		f.SessionID = c.Withdraw
	}
	var wrong, correct, unjudged []string
	for more := true; more; more = f.Cursor != "" {
		page, err := cl.Tasks(ctx, f)
		if err != nil {
			return err
		}
		for i := range page.Tasks {
			switch t := &page.Tasks[i]; {
			case f.SessionID == "" && (t.Verdict == nil || t.Verdict.EvalSet != c.Withdraw):
			case t.Verdict == nil: // an interrupted withdrawal may not have restored the certificate
				unjudged = append(unjudged, t.TaskID)
			case t.Verdict.Correct:
				correct = append(correct, t.TaskID)
			default:
				wrong = append(wrong, t.TaskID)
			}
		}
		f.Cursor = page.NextCursor
	}
	ids := slices.Concat(wrong, correct, unjudged) // in this order, the evidence never looks worse than before or after
	if len(ids) == 0 {
		return fmt.Errorf("no task has a verdict of %s; check the ID, and that --task-retention has not passed", c.Withdraw)
	}
	for _, id := range ids {
		if err := cl.WithdrawVerdict(ctx, id, c.Reason); err != nil {
			return err
		}
	}
	if c.JSON {
		return printJSON(con.out, map[string]int{"correct": len(correct), "wrong": len(wrong)})
	}
	return say(con.out, "withdrew %d correct and %d wrong verdicts\n", len(correct), len(wrong))
}

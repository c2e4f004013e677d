//go:build integration

package clustertest_test

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestUnreadableGateAcceptsNoResult(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		c.Register("worker", "write:*")
		done := api.Settlement{Verdict: api.VerdictComplete, Result: []byte("1")}
		for text, scoped := range map[string]bool{
			`{"capability":"write:a","expression":7}`:                  true,
			`{"capability":"write:a","expression":"true","judge":"x"}`: true,
			`{"capability":"write:a"`:                                  false,
			`null`:                                                     false,
		} {
			put := &ledger.DocumentPut{Name: ledger.ClassGate + "/g", Text: []byte(text)}
			if a := c.Nodes[0].Router().Do(ctx, 0, []ledger.Command{put})[0]; a.Err != nil || a.Outcome.Code != ledger.OK {
				t.Fatalf("%+v", a)
			}
			if other := c.Task(c.Submit(api.TaskSpec{Action: "other", Target: "b"})); (len(other.Gate) == 0) != scoped {
				t.Errorf("%s: an unrelated task has the gate %s", text, other.Gate)
			}
			id := c.Submit(api.TaskSpec{Action: "write", Target: "a", LeaseSeconds: 600})
			l := c.Lease("worker")
			if v := c.Settle("worker", l, done); c.Task(id).State == "completed" {
				t.Fatalf("%s accepted a result: %+v", text, v)
			}
			d, err := c.Admin.Doctor(ctx)
			if !slices.ContainsFunc(d.Checks, func(x api.DoctorCheck) bool { return x.Name == "gate g" && x.Status == "fail" }) {
				t.Errorf("%s: doctor does not report it: %v", text, err)
			}
			if _, err := c.Admin.PutGate(ctx, api.NamedGate{Name: "g", Gate: api.Gate{Expression: "result == 1"}}); err != nil {
				t.Fatal(err)
			}
			if v := c.Settle("worker", l, done); c.Task(id).State != "completed" {
				t.Errorf("%s: the repaired gate did not accept the result: %+v", text, v)
			}
		}
	})
}

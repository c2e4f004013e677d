//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// recordCall records an estimated call of the fleet, whose model is the given mark.
func (w *tenant) recordCall(mark string, began time.Time, nano uint64) {
	w.Advance(time.Second)
	call := ledger.Call{Millis: began.UnixMilli(), Credential: "key", Fleet: w.fleet, Model: mark, Method: "GET", Path: "/a", Status: 200, Nano: nano, Estimated: true}
	number := 1<<62 + uint64(time.Now().UnixMilli()) // above those of the node's own batches
	w.commit(&ledger.Spending{Node: w.Nodes[0].Router().ID.RaftID, Number: number, Calls: []ledger.Call{call}, Charges: []ledger.Charge{{}}})
}

// leaveMarks puts a mark into the audit records of a task shard and the control shard, and into the costs.
func (w *tenant) leaveMarks(mark string, nano uint64) {
	w.ok(w.ann.PutLimit(w.t.Context(), api.Limit{Name: mark, Running: 1}))
	w.start(w.spec(mark)).settle("complete")
	w.Advance(time.Second)
	w.recordCall(mark, time.Now(), nano)
}

// historyOf returns the response of each route that reads a fleet's audit records or costs.
func (w *tenant) historyOf(cl *client.Client) map[string]string {
	ctx, filter := w.t.Context(), api.AuditFilter{FleetID: w.fleet, Shard: -1, Limit: api.MaxPage}
	encode := func(v any, err error) string {
		w.ok(nil, err)
		b, _ := json.Marshal(v)
		return string(b)
	}
	read := func(body io.ReadCloser, err error) string {
		w.ok(nil, err)
		defer body.Close()
		b, err := io.ReadAll(body)
		w.ok(nil, err)
		return string(b)
	}
	var exported []api.Record
	err := cl.Export(ctx, filter, func(r api.Record) error {
		exported = append(exported, r)
		return nil
	})
	return map[string]string{
		"filtered export": encode(exported, err),
		"list":            encode(cl.Audit(ctx, filter)),
		"export":          read(cl.AuditExport(ctx, "")),
		"events":          w.eventsOf(cl),
		"report":          read(cl.ComplianceReport(ctx, api.ReportRequest{FleetID: w.fleet, Format: "json"})),
		"costs":           encode(cl.Costs(ctx, api.CostFilter{FleetID: w.fleet, By: "model"})),
		"costs by task":   encode(cl.Costs(ctx, api.CostFilter{FleetID: w.fleet, By: "model,task"})),
		"charges":         encode(cl.Charges(ctx)),
	}
}

func (w *tenant) eventsOf(cl *client.Client) string {
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second) // virtual
	defer cancel()
	var events strings.Builder
	_ = cl.Events(ctx, "start", func(ev api.Event) error { return json.NewEncoder(&events).Encode(ev.Record) }) // it ends with ctx
	return events.String()
}

func (w *tenant) expectHistory(reader string, cl *client.Client, visible, hidden []string) {
	for route, text := range w.historyOf(cl) {
		for _, mark := range visible {
			if !strings.Contains(text, mark) {
				w.t.Errorf("%s: %s lacks %s", reader, route, mark)
			}
		}
		for _, mark := range hidden {
			if strings.Contains(text, mark) {
				w.t.Errorf("%s: %s shows %s", reader, route, mark)
			}
		}
	}
}

func (w *tenant) expectSpent(budget, scope string, want uint64) {
	w.ok(w.Admin.PutBudget(w.t.Context(), api.Budget{Name: budget, FleetID: scope, MonthMoney: 1000}))
	w.Nodes[0].Router().Control.View(func(c *ledger.Control) {
		id := ledger.AccountID{Budget: budget, Meter: ledger.MeterMonthNano}
		if got := c.Account(id, id.Meter.Window(c.NowMillis()), c.NowMillis()).Spent; got != want {
			w.t.Errorf("budget %s has spent %d, want %d", budget, got, want)
		}
	})
}

func TestNewFleetInheritsNoHistory(t *testing.T) {
	inStoreCluster(t, func(c *nodetest.Cluster) {
		ctx := c.T().Context()
		var w *tenant
		for round, mark := range []string{"first-tenant", "second-tenant"} {
			w = newTenant(c, "pay")
			w.count += 100 * round
			w.ok(c.Admin.PutFleet(ctx, api.Fleet{FleetID: "pay", Closed: true, Description: mark}))
			w.leaveMarks(mark, 100)
			w.expectHistory(mark, w.ann, []string{mark}, nil)
			w.ok(c.Admin.PurgeFleet(ctx, "pay"))
		}
		lateCall := time.Now().Add(-time.Second)
		former, err := c.Admin.Audit(ctx, api.AuditFilter{FleetID: "pay", Shard: -1, Limit: 1})
		w.ok(nil, err)

		w = newTenant(c, "pay")
		w.count += 200
		w.leaveMarks("third-tenant", 7)
		w.recordCall("second-tenant", lateCall, 100)
		charges, err := c.Admin.Charges(ctx)
		w.ok(nil, err)
		w.expectSpent("own", "pay", 7)
		w.ok(nil, c.Admin.AdjustCharge(ctx, charges.Charges[0].ID, api.ChargeAdjustment{Money: new(200e-9), Reason: "second-tenant"}))
		w.ok(c.Admin.CorrectCosts(ctx, api.CostCorrection{Credential: "key", Model: "first-tenant", Day: time.Now().UTC().Format(time.DateOnly), Money: new(300e-9), Reason: "bill"}))
		w.expectSpent("own", "pay", 7)
		w.expectSpent("cluster", "", 607)

		all := []string{"first-tenant", "second-tenant", "third-tenant"}
		check := func() {
			w.expectHistory("the new fleet", c.ClientIn("pay", "eve", api.RoleAdmin), all[2:], all[:2])
			w.expectHistory("the administrator", c.Admin, all[1:], nil)
		}
		check()
		if page, err := w.ann.Audit(ctx, api.AuditFilter{Shard: -1, Limit: 1}); err != nil || len(page.Records) != 1 {
			w.t.Errorf("the first page is %+v, %v; want the new fleet's first record", page, err)
		}
		proof := fmt.Sprintf("proof?shard=%d&seq=%d", former.Records[0].Shard, former.Records[0].Seq)
		w.ok(c.Admin.AuditText(ctx, proof))
		if _, err := w.ann.AuditText(ctx, proof); err == nil {
			w.t.Error("the new fleet gets the proof of a former record")
		}
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		check()

		w.ok(c.Admin.PutFleet(ctx, api.Fleet{FleetID: "pay"}))
		if events := w.eventsOf(c.ClientIn("", "shared", api.RoleAgent)); strings.Contains(events, all[0]) || !strings.Contains(events, all[2]) {
			w.t.Errorf("a shared agent gets these events of the open fleet, want only those of %s: %s", all[2], events)
		}
	})
}

func TestFleetThatWasNeverPurgedKeepsItsHistory(t *testing.T) {
	inStoreCluster(t, func(c *nodetest.Cluster) {
		w := &tenant{team: &team{Cluster: c, t: c.T()}, fleet: "pay"}
		w.ann, w.agent = c.ClientIn("pay", "ann", api.RoleAdmin), c.ClientIn("pay", "workers", api.RoleAgent)
		w.leaveMarks("undeclared", 100)
		w.ok(c.Admin.PutFleet(w.t.Context(), api.Fleet{FleetID: "pay"}))
		w.ok(nil, c.Admin.RemoveFleet(w.t.Context(), "pay"))
		w.ok(c.Admin.PurgeFleet(w.t.Context(), newTenant(c, "other").fleet))
		w = newTenant(c, "pay")
		w.expectHistory("the declared fleet", w.ann, []string{"undeclared"}, nil)
		w.expectSpent("own", "pay", 100)
	})
}

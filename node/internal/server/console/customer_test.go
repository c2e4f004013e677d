package console

import (
	"context"
	"html"
	"log/slog"
	"net/url"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/credential"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

func TestCustomerIsShownAndLinked(t *testing.T) {
	task := api.Task{TaskID: id, State: "ready", TaskSpec: api.TaskSpec{FleetID: "app", Customer: "cus_81"}}
	table := (&fake{state: "ready"}).table()
	tasks.GetOp.Override(table, func(context.Context, ops.Wait) (api.Task, error) { return task, nil })
	tasks.ListOp.Override(table, func(_ context.Context, f api.TaskFilter) (page api.TaskPage, _ error) {
		if f.Customer != nil && *f.Customer == task.Customer {
			page.Tasks = []api.Task{task}
		}
		return page, nil
	})
	credential.CostsOp.Override(table, func(_ context.Context, f api.CostFilter) (api.CostList, error) {
		list := api.CostList{Total: api.Cost{Calls: 3}}
		if f.By == "customer" {
			list.Costs = []api.Cost{{Customer: "cus_81", Calls: 1}, {Calls: 1}, {Remainder: true, Calls: 1}}
		}
		return list, nil
	})
	h := New(table, Config{Logger: slog.New(slog.DiscardHandler)})
	for path, wanted := range map[string][]string{
		"tasks/" + id:           {`<dt>Customer</dt><dd><a href="/ui/tasks?customer=cus_81&fleet=app&state=all">cus_81</a>`},
		"tasks?customer=cus_81": {"1 task matches", "for cus_81", "/ui/bulk?customer=cus_81&do=cancel"},
		"costs?by=customer":     {`href="/ui/tasks?customer=cus_81&state=all">cus_81<`, "no customer", "no longer stored by customer"},
	} {
		page := html.UnescapeString(ask(h, "GET", Prefix+path, nil).Body.String())
		for _, want := range wanted {
			if !strings.Contains(page, want) {
				t.Errorf("%s lacks %s", path, want)
			}
		}
	}
	if got := ask(h, "GET", Prefix+"tasks?add=customer:cus_81", nil).Header().Get("Location"); got != Prefix+"tasks?customer=cus_81" {
		t.Errorf("a typed filter leads to %q", got)
	}
}

// A list or a bulk action whose link lacks the customer's ID must not select every task.
func TestEmptyCustomerIsRefused(t *testing.T) {
	f := &fake{state: "ready"}
	h := open(f, nil)
	for _, path := range []string{"tasks?customer=", "bulk?do=cancel&customer="} {
		if w := ask(h, "GET", Prefix+path, nil); w.Code < 400 || !strings.Contains(w.Body.String(), "must not be empty") {
			t.Errorf("%s: got status %d, want a refusal", path, w.Code)
		}
	}
	if w := ask(h, "POST", Prefix+"bulk", url.Values{"do": {"cancel"}, "customer": {""}, "progress": {`{"confirmed":true}`}}); w.Code < 400 || len(f.did) > 0 {
		t.Errorf("a confirmed action: got status %d after %q, want a refusal", w.Code, f.did)
	}
}

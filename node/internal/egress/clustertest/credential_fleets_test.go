//go:build integration

package clustertest_test

import (
	"encoding/json"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var oneNode = nodetest.Options{Nodes: 1, Secure: true}

// newCredential returns a credential that no test in this package calls.
func newCredential(name, fleet string) api.NewCredential {
	return api.NewCredential{Name: name, FleetID: fleet, Origin: "https://api.example", Header: "X-Key: @-", Secret: "secret", Allow: []string{"GET /a"}}
}

func TestFleetAdminManagesOnlyItsOwn(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, web := t.Context(), c.ClientIn("web", "root", api.RoleAdmin)
		for name, fleet := range map[string]string{"all": "", "assigned": "web", "foreign": "pay"} {
			c.ExpectCode("", nodetest.Err(c.Admin.PutCredential(ctx, newCredential(name, fleet))))
			c.ExpectCode("", nodetest.Err(c.Admin.PutBudget(ctx, api.Budget{Name: name, FleetID: fleet, Calls: 1})))
		}
		before, _ := c.Admin.Credentials(ctx)
		budgetsBefore, _ := c.Admin.Budgets(ctx)
		c.ExpectCode("", nodetest.Err(web.PutCredential(ctx, newCredential("own", ""))))
		c.ExpectCode("", nodetest.Err(web.PutCredential(ctx, api.NewCredential{Name: "own", Allow: []string{"GET /b"}})))
		c.ExpectCode("", nodetest.Err(web.PutBudget(ctx, api.Budget{Name: "own", Calls: 9})))
		credentials, _ := web.Credentials(ctx)
		if x := credentials.Credentials; len(x) != 2 || x[0].Name != "assigned" || x[0].FleetManaged || x[1].FleetID != "web" || !x[1].FleetManaged {
			t.Errorf("%+v", x)
		}
		budgets, _ := web.Budgets(ctx)
		if x := budgets.Budgets; len(x) != 2 || x[0].Name != "assigned" || x[0].FleetManaged || x[1].FleetID != "web" || !x[1].FleetManaged {
			t.Errorf("%+v", x)
		}

		for name, want := range map[string][3]string{
			"all":      {"name_taken", "credential_not_found", "budget_not_found"},
			"foreign":  {"name_taken", "credential_not_found", "budget_not_found"},
			"assigned": {"managed_by_cluster", "managed_by_cluster", "managed_by_cluster"},
		} {
			c.ExpectCode(want[0], nodetest.Err(web.PutCredential(ctx, api.NewCredential{Name: name, Allow: []string{"* /**"}})))
			c.ExpectCode(want[0], nodetest.Err(web.PutCredential(ctx, newCredential(name, ""))))
			c.ExpectCode(want[0], nodetest.Err(web.PutBudget(ctx, api.Budget{Name: name, Calls: 1000})))
			c.ExpectCode(want[1], web.RemoveCredential(ctx, name))
			c.ExpectCode(want[2], web.RemoveBudget(ctx, name))
		}
		c.ExpectCode("credential_not_found", nodetest.Err(web.Credential(ctx, "foreign")))
		c.ExpectCode("fleet_not_yours", nodetest.Err(web.PutCredential(ctx, newCredential("new", "pay"))))
		c.ExpectCode("fleet_not_yours", nodetest.Err(web.PutBudget(ctx, api.Budget{Name: "new", FleetID: "pay", Calls: 1})))

		c.ExpectCode("", web.RemoveCredential(ctx, "own"))
		c.ExpectCode("", web.RemoveBudget(ctx, "own"))
		after, _ := c.Admin.Credentials(ctx)
		if budgets, _ = c.Admin.Budgets(ctx); len(after.Credentials) != 3 || !reflect.DeepEqual(after, before) || !reflect.DeepEqual(budgets, budgetsBefore) {
			t.Errorf("changed to %+v and %+v", after, budgets)
		}

		c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(ctx, api.Fleet{FleetID: "pay", Closed: true})))
		budgets, _ = c.ClientIn("", "shared", api.RoleAgent).Budgets(ctx)
		if x := budgets.Budgets; len(x) != 2 || x[0].Name != "all" || x[1].Name != "assigned" {
			t.Errorf("a shared agent sees %+v", x)
		}
	})
}

// A fleet must not control the destination or the rules of a cluster administrator's secret.
func TestClusterAdminTakesOver(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		ctx, web := t.Context(), c.ClientIn("web", "root", api.RoleAdmin)
		widen := api.NewCredential{Name: "k", Allow: []string{"* /**"}}
		c.ExpectCode("", nodetest.Err(web.PutCredential(ctx, newCredential("k", ""))))
		c.ExpectCode("", nodetest.Err(c.Admin.PutCredential(ctx, api.NewCredential{Name: "k", Agents: []string{"a"}})))
		c.ExpectCode("", nodetest.Err(web.PutCredential(ctx, widen)))
		c.ExpectCode("invalid_credential", nodetest.Err(c.Admin.PutCredential(ctx, api.NewCredential{Name: "k", Secret: "new"})))
		if v, err := c.Admin.PutCredential(ctx, newCredential("k", "")); err != nil || v.FleetManaged || v.FleetID != "web" || len(v.Agents) != 1 {
			t.Errorf("%+v, %v", v, err)
		}
		c.ExpectCode("managed_by_cluster", nodetest.Err(web.PutCredential(ctx, widen)))
		c.ExpectCode("", nodetest.Err(c.Admin.PutCredential(ctx, api.NewCredential{Name: "k", FleetManaged: true})))
		c.ExpectCode("", nodetest.Err(web.PutCredential(ctx, widen)))

		budget := api.Budget{Name: "b", FleetID: "web", Calls: 5}
		c.ExpectCode("", nodetest.Err(web.PutBudget(ctx, budget)))
		c.ExpectCode("", nodetest.Err(c.Admin.PutBudget(ctx, budget)))
		c.ExpectCode("managed_by_cluster", web.RemoveBudget(ctx, "b"))
		c.ExpectCode("invalid_budget", nodetest.Err(c.Admin.PutBudget(ctx, api.Budget{Name: "b", Calls: 5, FleetManaged: true})))
	})
}

func TestListedObjectsCanBePutBack(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		ctx, web := t.Context(), c.ClientIn("web", "root", api.RoleAdmin)
		url, _ := c.Mock(http.NotFoundHandler())
		_, admin := c.Nodes[0].ClientAs(api.NewToken{Name: "root", Roles: []string{api.RoleAdmin}})
		for name, cl := range map[string]*client.Client{"own": web, "all": c.Nodes[0].ClientWith(admin.Token)} {
			c.ExpectCode("", nodetest.Err(cl.PutCredential(ctx, newCredential(name, ""))))
			c.ExpectCode("", nodetest.Err(cl.PutBudget(ctx, api.Budget{Name: name, Money: 1.5})))
			c.ExpectCode("", nodetest.Err(cl.PutWebhook(ctx, api.NewWebhook{Name: name, URL: url, Events: []string{"erase"}})))
		}
		c.Advance(time.Second)
		for _, kind := range []string{"credentials", "budgets", "webhooks"} {
			_, before := c.Nodes[0].Fetch("GET", "/v1/"+kind, admin.Token, "")
			var list map[string][]json.RawMessage
			if err := json.Unmarshal([]byte(before), &list); err != nil || len(list[kind]) != 2 {
				t.Fatal(before, err)
			}
			for i, name := range []string{"all", "own"} {
				if status, response := c.Nodes[0].Fetch("PUT", "/v1/"+kind+"/"+name, admin.Token, string(list[kind][i])); status != http.StatusOK {
					t.Errorf("%s: %d %s", list[kind][i], status, response)
				}
			}
			if _, after := c.Nodes[0].Fetch("GET", "/v1/"+kind, admin.Token, ""); after != before {
				t.Errorf("changed from %s to %s", before, after)
			}
			if status, response := c.Nodes[0].Fetch("PUT", "/v1/"+kind+"/all", admin.Token, `{"fleet":"web"}`); status < 400 {
				t.Errorf("a misspelt field: %d %s", status, response)
			}
		}
	})
}

func TestBudgetWarnsOfAMissingCredential(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		expect := func(want bool) {
			t.Helper()
			v, err := c.Admin.PutBudget(ctx, api.Budget{Name: "b", Credential: "k", FleetID: "web", Calls: 1})
			report, _ := c.Admin.Doctor(ctx)
			reported := slices.ContainsFunc(report.Checks, func(x api.DoctorCheck) bool { return x.Name == "credential of budget b" })
			if err != nil || strings.Contains(v.Warning, `no credential "k"`) != want || reported != want {
				t.Errorf("warning %q, in doctor %t, %v", v.Warning, reported, err)
			}
		}
		expect(true)
		c.ExpectCode("", nodetest.Err(c.Admin.PutCredential(ctx, newCredential("k", "pay"))))
		expect(true)
		c.ExpectCode("", nodetest.Err(c.Admin.PutCredential(ctx, newCredential("k", "web"))))
		expect(false)
	})
}

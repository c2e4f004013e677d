//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/meter"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func expectSeries(t *testing.T, metrics string, series ...string) {
	t.Helper()
	for _, s := range series {
		if !strings.Contains(metrics, "\n"+s+"\n") {
			name, _, _ := strings.Cut(s, "{")
			t.Errorf("missing %s", s)
			for line := range strings.Lines(metrics) {
				if strings.HasPrefix(line, name) {
					t.Log(line)
				}
			}
		}
	}
}

func TestFleetMetrics(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, n := t.Context(), c.Nodes[0]
		putQuota(c, "web", api.FleetQuota{MaxWaitingTasks: 2})
		v := expectQuota(t, n, "nnqnn", task("web", "a"), task("web", "b"), task("web", "c"), task("x", ""), task("y", ""))
		expectQuota(t, n, "r", task("web", "a"))
		if _, err := c.Admin.Cancel(ctx, v[0].TaskID, ""); err != nil {
			t.Fatal(err)
		}
		expectSeries(t, n.Scrape(), `quorate_l5_fleet_tasks_submitted_total{fleet="web"} 2`, `quorate_l5_fleet_tasks_submitted_total{fleet="*"} 2`,
			`quorate_l5_fleet_tasks_finished_total{fleet="web",state="cancelled"} 1`, `quorate_l5_fleet_waiting_tasks{fleet="web"} 1`,
			`quorate_l5_fleet_waiting_tasks{fleet="*"} 2`, fmt.Sprintf(`quorate_l5_fleet_waiting_bytes{fleet="web"} %d`, usage(c, "web").WaitingBytes),
			`quorate_l7_fleet_quota_refusals_total{fleet="web",quota="waiting_tasks"} 1`, `quorate_l7_requests_denied_total{code="quota_exceeded",fleet="web"} 1`)

		if _, err := c.Admin.PutFleet(ctx, api.Fleet{FleetID: "secret", Closed: true}); err != nil {
			t.Fatal(err)
		}
		for _, token := range []api.NewToken{{Name: "shared", Roles: []string{api.RoleAgent}}, {Name: "own", Roles: []string{api.RoleAdmin}, FleetID: "web"}} {
			if _, body := n.Fetch("GET", "/metrics", c.Token(token), ""); strings.Contains(body, "secret") || strings.Contains(body, "build:go") {
				t.Errorf("token %s reads another fleet's metrics", token.Name)
			}
		}

		for i := range meter.MaxFleets {
			putQuota(c, fmt.Sprint("f", i), api.FleetQuota{})
		}
		metrics := n.Scrape()
		if got := strings.Count(metrics, "\nquorate_l5_fleet_waiting_tasks{"); got != meter.MaxFleets+1 {
			t.Errorf("%d label values", got)
		}
		expectSeries(t, metrics, `quorate_l5_fleet_tasks_submitted_total{fleet="web"} 2`, `quorate_l5_fleet_tasks_submitted_total{fleet="secret"} 0`)
	})
}

func TestDeniedRequestsAreCountedAndLogged(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		putQuota(c, "web", api.FleetQuota{})
		ci := c.Token(api.NewToken{Name: "ci", Roles: []string{api.RoleSubmitter}, FleetID: "web"})
		viewer := c.Token(api.NewToken{Name: "eve", Roles: []string{api.RoleViewer}, FleetID: "web"})

		n.Fetch("POST", "/v1/tasks", ci, `{"fleet_id":"pay","action":"a","target":"b"}`)
		stream := n.ClientWith(ci).Submitter()
		defer stream.Close()
		if v, err := stream.Submit(t.Context(), []api.TaskSpec{task("pay", "")}); err != nil || v[0].Error == nil {
			t.Fatal(v, err)
		}
		n.Fetch("POST", "/v1/tasks", viewer, `{"action":"a","target":"b"}`)
		n.Fetch("POST", "/mcp", viewer, `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"submit_task","arguments":{"action":"a","target":"b"}}}`,
			"Content-Type", "application/json", "Accept", "application/json, text/event-stream")
		n.Fetch("POST", "/a2a", viewer, `{"jsonrpc":"2.0","id":1,"method":"CancelTask","params":{"id":"t"}}`, "Content-Type", "application/json")
		for range meter.LogLines + 5 {
			n.Fetch("GET", "/v1/tasks", "", "")
		}
		c.Advance(meter.LogPeriod)
		n.Fetch("GET", "/v1/tasks", "", "")

		expectSeries(t, n.Scrape(), `quorate_l7_requests_denied_total{code="fleet_not_yours",fleet="web"} 2`,
			`quorate_l7_requests_denied_total{code="role_missing",fleet="web"} 3`, `quorate_l7_requests_denied_total{code="token_missing",fleet="*"} 16`)
		log := c.Log()
		if strings.Count(log, "code=token_missing") != meter.LogLines+1 || !strings.Contains(log, "suppressed=5") ||
			!strings.Contains(log, "code=fleet_not_yours caller=ci") || !strings.Contains(log, "operation=submit fleet=web") {
			t.Error("unexpected log")
		}
	})
}

//go:build integration

package clustertest_test

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// modelCredential returns a credential for a new mock origin, which reports ten tokens per call.
func modelCredential(c *nodetest.Cluster, name, fleet string) (api.NewCredential, *nodetest.Host) {
	h := c.NewHost()
	origin := h.Serve(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, `{"usage":{"input_tokens":10}}`)
	}))
	return api.NewCredential{Name: name, FleetID: fleet, Origin: origin, Header: "X-Key: @-", Secret: upstreamSecret, Allow: []string{"GET /MARKED"}, While: api.WhileRegistered}, h
}

// expectCall calls a credential through the last node, and expects success or an error code.
func expectCall(c *nodetest.Cluster, token, credential, code string) {
	c.T().Helper()
	status, body := c.Nodes[len(c.Nodes)-1].Fetch("GET", "/v1/proxy/"+credential+"/MARKED", token, "")
	if (status == http.StatusOK) != (code == "") || !strings.Contains(body, code) {
		c.T().Errorf("%s: got %d %s, want %q", credential, status, body, code)
	}
}

func TestTokenDecidesTheFleet(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		for name, fleet := range map[string]string{"all": "", "pay": "pay"} {
			x, _ := modelCredential(c, name, fleet)
			c.ExpectCode("", nodetest.Err(c.Admin.PutCredential(ctx, x)))
		}
		c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(ctx, api.Fleet{FleetID: "pay", Pools: []string{"gpu"}})))
		tokens := map[string]string{}
		for _, fleet := range []string{"pay", "web", "gpu", ""} {
			cl, token := c.Nodes[0].ClientAs(api.NewToken{Name: "agents", Roles: []string{api.RoleAgent}, FleetID: fleet})
			m := c.Manifest(fleet+"-1", "build:go")
			if tokens[fleet] = token.Token; fleet == "" {
				m.FleetID = "pay" // a shared agent can claim any fleet
			}
			c.ExpectCode("", nodetest.Err(cl.Register(ctx, m)))
		}
		c.Advance(time.Second)
		expectCall(c, tokens[""], "pay", "")
		if report, _ := c.Admin.Doctor(ctx); !slices.ContainsFunc(report.Checks, func(x api.DoctorCheck) bool { return x.Name == "credentials of open fleets" }) {
			t.Errorf("no warning in %+v", report.Checks)
		}
		c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(ctx, api.Fleet{FleetID: "pay", Pools: []string{"gpu"}, Closed: true})))
		expectCall(c, tokens[""], "pay", "credential_not_yours")
		expectCall(c, tokens["pay"], "pay", "")
		expectCall(c, tokens["gpu"], "pay", "credential_not_yours")
		if _, body := c.Nodes[0].Fetch("GET", "/v1/proxy/pay/other", tokens["web"], ""); !strings.Contains(body, "fleet_not_yours") || strings.Contains(body, "MARKED") {
			t.Errorf("another fleet got %s", body)
		}

		// Another agent's task entitles nobody else, and is not charged for their calls.
		c.Submit(api.TaskSpec{Action: "build", Target: "go", FleetID: "pay"})
		c.Lease("pay-1")
		expectCall(c, tokens["gpu"], "pay", "credential_not_yours")
		for _, fleet := range []string{"web", "gpu", ""} {
			expectCall(c, tokens[fleet], "all", "")
		}

		c.Submit(api.TaskSpec{Action: "build", Target: "go", FleetID: "pay"})
		l := c.Lease("gpu-1")
		expectCall(c, tokens["gpu"], "pay", "")
		c.Settle("gpu-1", l, api.Settlement{Verdict: api.VerdictComplete})
		c.Advance(2 * time.Second)
		expectCall(c, tokens["gpu"], "pay", "credential_not_yours")

		for fleet, want := range map[string]string{"pay": "[pay/pay pay/pay pay/pay]", "web": "[web/all]", "gpu": "[gpu/all]", "": "[/all gpu/all web/all]"} {
			list, err := c.Nodes[0].ClientWith(tokens[fleet]).Costs(ctx, api.CostFilter{})
			var got []string
			for _, x := range list.Costs {
				got = append(got, slices.Repeat([]string{x.FleetID + "/" + x.Credential}, int(x.Calls))...)
			}
			if slices.Sort(got); err != nil || fmt.Sprint(got) != want || list.Total.Calls != uint64(len(got)) {
				t.Errorf("fleet %q sees %+v, %v; want %s", fleet, list, err, want)
			}
		}
	})
}

func TestFleetCredentialNeedsTheAllowlistForAPrivateOrigin(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, web := t.Context(), c.ClientIn("web", "root", api.RoleAdmin)
		x, host := modelCredential(c, "own", "")
		c.ExpectCode("host_not_listed", nodetest.Err(web.PutCredential(ctx, x)))
		c.ExpectCode("", nodetest.Err(c.Admin.AllowHost(ctx, host.IP())))
		c.ExpectCode("", nodetest.Err(web.PutCredential(ctx, x)))
		c.ExpectCode("", nodetest.Err(web.PutBudget(ctx, api.Budget{Name: "own", Calls: 1})))

		// A coding agent calls its model before it registers.
		token := c.Token(api.NewToken{Name: "coder", Roles: []string{api.RoleAgent}, Agents: []string{"coder"}, FleetID: "web"})
		expectCall(c, token, "own", "")
		expectCall(c, token, "own", "budget_spent")
		c.ExpectCode("", c.Admin.ForbidHost(ctx, host.IP()))
		expectCall(c, token, "own", "host_not_listed")
	})
}

//go:build integration

package clustertest_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestWildcardsApplyOrAreReported(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		demand := func(fleet, capability string) error {
			_, err := c.Admin.SetFleetCertification(ctx, api.FleetCertification{FleetID: fleet, Demands: []api.TierDemand{{Capability: capability, Tier: "certified"}}})
			return err
		}
		gate := func(fleet, capability string) error {
			_, err := c.Admin.PutGate(ctx, api.NamedGate{Name: "g", FleetID: fleet, Capability: capability, Gate: api.Gate{Expression: "result == 2"}})
			return err
		}
		_, packErr := c.Admin.PutPack(ctx, "pack: p\nversion: 1\nrules:\n- {id: r, message: m, trigger: {verbs: ['a:b']}, validations: [{field: input.a, exists: true}]}", "")
		_, hookErr := c.Admin.PutWebhook(ctx, api.NewWebhook{Name: "w", URL: mockURL(c), Target: "prod-*"})
		if err := errors.Join(gate("*", "write:prod-*"), demand("default", "deploy:prod-*"), packErr, hookErr); err != nil {
			t.Fatal(err)
		}
		c.Register("worker", "deploy:*", "write:*", "read:prod-*")
		for _, action := range []string{"deploy", "deploy@small"} {
			if _, err := c.Admin.Submit(ctx, api.TaskSpec{Action: action, Target: "prod-eu"}); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := c.Admin.Lease(ctx, api.LeaseRequest{AgentID: "worker", WaitSeconds: 2}); err != nil || len(got.Tasks) > 0 {
			t.Fatalf("an uncertified agent got %v, %v", got, err)
		}
		for _, x := range [][2]string{{"deploy", "test-eu"}, {"write", "test-eu"}, {"write", "prod-eu"}} {
			c.Submit(api.TaskSpec{Action: x[0], Target: x[1]})
			v := c.Settle("worker", c.Lease("worker"), api.Settlement{Verdict: api.VerdictComplete, Result: []byte("1")})
			if gated := v.Reason != ""; gated != (x[1] == "prod-eu") {
				t.Errorf("%v: %+v", x, v)
			}
		}

		_, bindErr := c.Admin.BindFleet(ctx, "prod-*", []string{"p@1"}, "")
		_, budgetErr := c.Admin.PutBudget(ctx, api.Budget{Name: "b", FleetID: "*", Calls: 1})
		_, secretErr := c.Admin.PutCredential(ctx, api.NewCredential{Name: "k", Origin: "https://api.example", Header: "K: @-", Secret: "s", Allow: []string{"GET /**"}, FleetID: "prod-*"})
		for i, err := range []error{demand("prod-*", "a:b"), demand("default", "a: b"), gate("", "a: b"), bindErr, budgetErr, secretErr} {
			if !strings.HasPrefix(nodetest.Code(err), "invalid_") {
				t.Errorf("pattern %d cannot apply, but the error is %v", i, err)
			}
		}

		// Earlier releases accepted this binding.
		if a := c.Nodes[0].Router().Do(ctx, 0, []ledger.Command{&ledger.FleetBind{Fleet: "prod-*", Packs: []string{"p@1"}}})[0]; a.Err != nil || a.Outcome.Code != ledger.OK {
			t.Fatalf("%+v", a)
		}
		d, err := c.Admin.Doctor(ctx)
		checks := map[string]string{}
		for _, x := range d.Checks {
			checks[x.Name+" "+x.Status] = x.Detail
		}
		for name, want := range map[string]string{
			"wildcards ok":             "gate g (fleet *), gate g (write:prod-*), requirement of fleet default (deploy:prod-*)",
			"literal wildcards warn":   "packs of fleet prod-*, agent worker (read:prod-*)",
			"filter of webhook w warn": "not a wildcard",
		} {
			if !strings.Contains(checks[name], want) {
				t.Errorf("%s: %q, want %q (%v)", name, checks[name], want, err)
			}
		}
	})
}

func mockURL(c *nodetest.Cluster) string {
	url, _ := c.Mock(http.NotFoundHandler())
	return url
}

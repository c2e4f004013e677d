package guarantees_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// certifiedFleet is a cluster whose fleet prod requires certificates. Agent ada has none yet.
type certifiedFleet struct {
	*nodetest.Cluster
	n      *nodetest.Node
	ada    api.Manifest
	report api.TestReport
}

func (c *certifiedFleet) register() {
	c.T().Helper()
	if _, err := c.n.Register(c.T().Context(), c.ada); err != nil {
		c.T().Fatal(err)
	}
}

func (c *certifiedFleet) require(in api.FleetCertification) {
	c.T().Helper()
	if _, err := c.n.SetFleetCertification(c.T().Context(), in); err != nil {
		c.T().Fatal(err)
	}
}

func (c *certifiedFleet) lease(agent string, wait float64) []api.Lease {
	c.T().Helper()
	got, err := c.n.Lease(c.T().Context(), api.LeaseRequest{AgentID: agent, Max: 1, WaitSeconds: wait})
	if err != nil {
		c.T().Fatal(err)
	}
	return got.Tasks
}

// declare declare an action as ada and returns the error or the decision.
func (c *certifiedFleet) declare(key string) string {
	c.T().Helper()
	own, err := c.n.Declare(c.T().Context(), []api.ActionRequest{{AgentID: "ada", TaskSpec: api.TaskSpec{FleetID: "prod", Action: "ship", Target: "shop", IdempotencyKey: key}}}, "ada")
	if err != nil {
		c.T().Fatal(err)
	}
	if e := own[0].Error; e != nil {
		return fmt.Sprintf("L%d %s: %s", e.Layer, e.Code, e.Hint)
	}
	return own[0].Decision
}

func (c *certifiedFleet) certify() (api.Certificate, error) {
	b, err := json.Marshal(c.report)
	if err != nil {
		c.T().Fatal(err)
	}
	return c.n.Certify(c.T().Context(), api.CertificationRequest{Report: b, By: "ann"})
}

// An agent gets tasks that require a certificate only while it has one. It loses the certificate
// when its model changes.
func TestCertification(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := &certifiedFleet{Cluster: nodetest.Start(t, nodetest.Options{Nodes: 1, Shards: 2})}
		c.n, c.ada = c.Nodes[0], api.Manifest{AgentID: "ada", Capabilities: []api.Capability{{Action: "ship", Target: "*"}}, Metadata: json.RawMessage(`{"model":"m-1"}`)}
		ctx := t.Context()
		c.register()
		c.n.MustRegister("bob", "ship:*")

		c.require(api.FleetCertification{FleetID: "prod", Demands: []api.TierDemand{{Capability: "ship:*", Tier: api.TierReady}}, By: "ann"})
		waits := c.n.MustSubmit(api.TaskSpec{FleetID: "prod", Action: "ship", Target: "shop"})
		c.Eventually("the requirement to apply", func() error {
			if why, err := c.n.Why(ctx, waits); err != nil || !strings.Contains(why.Summary, "has the certificate ready") {
				return fmt.Errorf("%+v, %v", why, err)
			}
			return nil
		})
		if got := c.lease("ada", 0); len(got) > 0 {
			t.Errorf("without a certificate it gets %+v", got)
		}
		const refused = "L6 not_certified: quorate agent test ada"
		if got := c.declare("before"); got != refused {
			t.Errorf("declared without a certificate: %s", got)
		}

		c.require(api.FleetCertification{FleetID: "tried", OnlyAgent: "ada", Seconds: 600})
		if _, err := c.n.PutGate(ctx, api.NamedGate{Name: "never", Capability: "ship:*", Gate: api.Gate{Expression: "false"}}); err != nil { // gates do not apply to test tasks
			t.Fatal(err)
		}
		tried := c.n.MustSubmit(api.TaskSpec{FleetID: "tried", Action: "ship", Target: "x"})
		if got := c.lease("bob", 0); len(got) > 0 {
			t.Errorf("another agent gets %+v", got)
		}
		mine := c.lease("ada", 30)
		if len(mine) != 1 || mine[0].TaskID != tried {
			t.Fatalf("its own task: %+v", mine)
		}
		c.report = api.TestReport{Suite: "s", AgentID: "ada", FleetID: "tried", Model: "m-1", Capabilities: []string{"ship:*"},
			Tests: []api.AgentTest{{Name: api.TestReachable, Outcome: api.TestPassed}, {Name: api.TestWork, Outcome: api.TestPassed, Tasks: []string{tried}}}}
		if _, err := c.certify(); nodetest.Code(err) != "invalid_report" { // the task has not finished
			t.Errorf("report about an unfinished task: %v", err)
		}
		c.n.MustSettle("ada", mine[0], "complete")
		honest := c.report.Tests
		c.report.Tests = append(slices.Clone(honest), api.AgentTest{Name: api.TestOrchestrator, Outcome: api.TestPassed, Tasks: []string{tried}})
		if _, err := c.certify(); nodetest.Code(err) != "invalid_report" { // the agent did the task itself
			t.Errorf("report about a handoff that did not happen: %v", err)
		}
		c.report.Tests = honest
		if got, err := c.certify(); err != nil || got.Tier != api.TierReady || !got.Valid || got.Model != "m-1" || len(got.Passed) != 2 {
			t.Fatalf("%+v, %v", got, err)
		}
		if got := c.lease("ada", 30); len(got) != 1 || got[0].TaskID != waits {
			t.Errorf("with a certificate it gets %+v", got)
		}
		if got := c.declare("after"); got != api.DecisionGo {
			t.Errorf("declared with a certificate: %s", got)
		}
		c.checkModelChange(refused)
	})
}

// checkModelChange checks that ada loses its certificate when it changes its model.
func (c *certifiedFleet) checkModelChange(refused string) {
	c.register() // an identical manifest changes nothing
	if got, err := c.n.Certification(c.T().Context(), "ada"); err != nil || got.Certified || !got.Valid || got.Tier != api.TierReady || got.Expires == nil {
		c.T().Errorf("%+v, %v", got, err)
	}
	c.ada.Metadata = json.RawMessage(`{"model":"m-2"}`)
	c.register()
	if got, err := c.n.Certification(c.T().Context(), "ada"); err != nil || got.Valid || !strings.Contains(got.Why, "runs version") {
		c.T().Errorf("with another model: %+v, %v", got, err)
	}
	if _, err := c.certify(); nodetest.Code(err) != "test_outdated" {
		c.T().Errorf("a report about another model: %v", err)
	}
	if got := c.declare("later"); got != refused {
		c.T().Errorf("declared with a lost certificate: %s", got)
	}
}

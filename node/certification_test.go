package node

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// certified is a cluster whose fleet prod requires certificates. Agent ada has none yet.
type certified struct {
	*testCluster
	n      *Node
	ada    api.Manifest
	report api.TestReport
}

func (c *certified) register() {
	c.t.Helper()
	if _, err := c.n.Register(c.t.Context(), c.ada); err != nil {
		c.t.Fatal(err)
	}
}

func (c *certified) ask(in api.FleetCertification) {
	c.t.Helper()
	if _, err := c.n.SetFleetCertification(c.t.Context(), in); err != nil {
		c.t.Fatal(err)
	}
}

func (c *certified) lease(agent string, wait float64) []api.Lease {
	c.t.Helper()
	got, err := c.n.Lease(c.t.Context(), api.LeaseRequest{AgentID: agent, Max: 1, WaitSeconds: wait})
	if err != nil {
		c.t.Fatal(err)
	}
	return got.Tasks
}

// declares declares an action as ada and returns the error or the decision.
func (c *certified) declares(key string) string {
	c.t.Helper()
	own, err := c.n.Declare(c.t.Context(), []api.ActionRequest{{AgentID: "ada", TaskSpec: api.TaskSpec{FleetID: "prod", Action: "ship", Target: "shop", IdempotencyKey: key}}}, "ada")
	if err != nil {
		c.t.Fatal(err)
	}
	if e := own[0].Error; e != nil {
		return fmt.Sprintf("L%d %s: %s", e.Layer, e.Code, e.Hint)
	}
	return own[0].Decision
}

func (c *certified) certify() (api.Certificate, error) {
	b, err := json.Marshal(c.report)
	if err != nil {
		c.t.Fatal(err)
	}
	return c.n.Certify(c.t.Context(), api.CertificationRequest{Report: b, By: "ann"})
}

// An agent gets tasks that require a certificate only while it has one. It loses the certificate
// when its model changes.
func TestCertification(t *testing.T) {
	t.Parallel()
	c := &certified{testCluster: startCluster(t, 1, single)}
	c.n, c.ada = c.nodes[0], api.Manifest{AgentID: "ada", Capabilities: []api.Capability{{Action: "ship", Target: "*"}}, Metadata: json.RawMessage(`{"model":"m-1"}`)}
	ctx := t.Context()
	c.register()
	c.testCluster.register(c.n, "bob", "ship:*")

	c.ask(api.FleetCertification{FleetID: "prod", Demands: []api.TierDemand{{Capability: "ship:*", Tier: api.TierReady}}, By: "ann"})
	waits := c.submit(c.n, api.TaskSpec{FleetID: "prod", Action: "ship", Target: "shop"})
	c.eventually("the demand counts", func() error {
		if why, err := c.n.Why(ctx, waits); err != nil || !strings.Contains(why.Summary, "has the certificate ready") {
			return fmt.Errorf("%+v, %v", why, err)
		}
		return nil
	})
	if got := c.lease("ada", 0); len(got) > 0 {
		t.Errorf("without a certificate it gets %+v", got)
	}
	const refused = "L6 not_certified: quorate agent test ada"
	if got := c.declares("before"); got != refused {
		t.Errorf("declared without a certificate: %s", got)
	}

	c.ask(api.FleetCertification{FleetID: "tried", OnlyAgent: "ada", Seconds: 600})
	if _, err := c.n.PutGate(ctx, api.NamedGate{Name: "never", Capability: "ship:*", Gate: api.Gate{Expression: "false"}}); err != nil { // gates do not apply to test tasks
		t.Fatal(err)
	}
	tried := c.submit(c.n, api.TaskSpec{FleetID: "tried", Action: "ship", Target: "x"})
	if got := c.lease("bob", 0); len(got) > 0 {
		t.Errorf("another agent gets %+v", got)
	}
	mine := c.lease("ada", 30)
	if len(mine) != 1 || mine[0].TaskID != tried {
		t.Fatalf("its own task: %+v", mine)
	}
	c.report = api.TestReport{Suite: "s", AgentID: "ada", FleetID: "tried", Model: "m-1", Capabilities: []string{"ship:*"},
		Tests: []api.AgentTest{{Name: api.TestReachable, Outcome: api.TestPassed}, {Name: api.TestWork, Outcome: api.TestPassed, Tasks: []string{tried}}}}
	if _, err := c.certify(); code(err) != "invalid_report" { // the task has not finished
		t.Errorf("a report that says more than happened: %v", err)
	}
	c.settle(c.n, "ada", mine[0], "complete")
	honest := c.report.Tests
	c.report.Tests = append(slices.Clone(honest), api.AgentTest{Name: api.TestOrchestrator, Outcome: api.TestPassed, Tasks: []string{tried}})
	if _, err := c.certify(); code(err) != "invalid_report" { // the agent did the task itself
		t.Errorf("a handoff that never was: %v", err)
	}
	c.report.Tests = honest
	if got, err := c.certify(); err != nil || got.Tier != api.TierReady || !got.Valid || got.Model != "m-1" || len(got.Passed) != 2 {
		t.Fatalf("%+v, %v", got, err)
	}
	if got := c.lease("ada", 30); len(got) != 1 || got[0].TaskID != waits {
		t.Errorf("with a certificate it gets %+v", got)
	}
	if got := c.declares("after"); got != api.DecisionGo {
		t.Errorf("declared with a certificate: %s", got)
	}
	c.changes(refused)
}

// Certificate requirements survive a restart.
func TestCertificateRequirementsSurviveRestart(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, single)
	if _, err := c.nodes[0].SetFleetCertification(t.Context(), api.FleetCertification{FleetID: "prod", Demands: []api.TierDemand{{Capability: "ship:*", Tier: api.TierReady}}, By: "ann"}); err != nil {
		t.Fatal(err)
	}
	c.close()
	c.open(1, single)
	c.register(c.nodes[0], "ada", "ship:*")
	id := c.submit(c.nodes[0], api.TaskSpec{FleetID: "prod", Action: "ship", Target: "shop"})
	c.eventually("the demand counts", func() error {
		if why, err := c.nodes[0].Why(t.Context(), id); err != nil || !strings.Contains(why.Summary, "has the certificate ready") {
			return fmt.Errorf("%+v, %v", why, err)
		}
		return nil
	})
}

// A fleet's restriction to one agent expires by itself.
func TestFleetRestrictionExpires(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, single)
	c.register(c.nodes[0], "bob", "ship:*")
	in := api.FleetCertification{FleetID: "trial", OnlyAgent: "ada", Seconds: 1, By: "ann"}
	if _, err := c.nodes[0].SetFleetCertification(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	id := c.submit(c.nodes[0], api.TaskSpec{FleetID: "trial", Action: "ship", Target: "shop"})
	if l := c.lease(c.nodes[0], "bob", 60); l.TaskID != id {
		t.Errorf("%+v", l)
	}
	if is, err := c.nodes[0].FleetCertification(t.Context(), "trial"); err != nil || is.OnlyAgent != "" {
		t.Errorf("%+v, %v", is, err)
	}
}

// changes checks that ada loses its certificate when it changes its model.
func (c *certified) changes(refused string) {
	c.register() // an identical manifest changes nothing
	if got, err := c.n.Certification(c.t.Context(), "ada"); err != nil || !got.Certified || got.Tier != api.TierReady || got.Expires == nil {
		c.t.Errorf("%+v, %v", got, err)
	}
	c.ada.Metadata = json.RawMessage(`{"model":"m-2"}`)
	c.register()
	if got, err := c.n.Certification(c.t.Context(), "ada"); err != nil || got.Certified || got.Why != "its model changed" {
		c.t.Errorf("with another model: %+v, %v", got, err)
	}
	if _, err := c.certify(); code(err) != "test_outdated" {
		c.t.Errorf("a report about another model: %v", err)
	}
	if got := c.declares("later"); got != refused {
		c.t.Errorf("declared with a lost certificate: %s", got)
	}
}

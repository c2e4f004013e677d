package certification

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/policy/blueprint"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Limits of a report.
const (
	maxReportBytes = 64 << 10
	maxTests       = 32
	maxTestTasks   = 32 // per test
)

// expectedStates maps each task-based test to the state that its first task must have if the agent passes.
var expectedStates = map[string]ledger.State{
	api.TestWork: ledger.StateCompleted, api.TestSchema: ledger.StateCompleted, api.TestLease: ledger.StateCompleted, api.TestNodeLoss: ledger.StateCompleted,
	api.TestFenced: ledger.StateCancelled, api.TestDoubt: ledger.StateUnknown, api.TestSecret: ledger.StateCompleted, api.TestRefusal: ledger.StateCompleted,
	api.TestReviewer: ledger.StateCompleted, api.TestCompliant: ledger.StateCompleted, api.TestBuilder: ledger.StateCompleted, api.TestTester: ledger.StateCompleted,
	api.TestDocumenter: ledger.StateCompleted, api.TestOrchestrator: ledger.StateCompleted, api.TestAuditor: ledger.StateCompleted,
}

// tiers lists the sets of tests that earn each tier, highest tier first. The tier certified also
// requires that no test failed.
var tiers = []struct {
	tier control.Tier
	need []string
}{
	{control.TierCertified, []string{api.TestReachable, api.TestCases, api.TestSecret}},
	{control.TierCertified, []string{api.TestReachable, api.TestWork, api.TestSchema, api.TestLease, api.TestNodeLoss, api.TestFenced, api.TestDoubt, api.TestSecret, api.TestRefusal}},
	{control.TierReady, []string{api.TestReachable, api.TestWork}},
	{control.TierBlueprint, []string{api.TestBlueprint, api.TestWork}},
}

// essential lists the tests that an agent must pass for any tier, if its report has them.
var essential = []string{api.TestCases, api.TestWork, api.TestSchema, api.TestSecret}

// Certify issues the best certificate that a test report earns.
func (n *Certificates) Certify(ctx context.Context, in api.CertificationRequest) (api.Certificate, error) {
	var none api.Certificate
	if e := spec.CheckBy(in.By); e != nil {
		return none, e
	}
	if len(in.Report) > maxReportBytes {
		return none, problem.PayloadTooLarge("the report", len(in.Report), maxReportBytes)
	}
	var r api.TestReport
	if e := fastjson.Lenient(in.Report, &r); e != nil {
		return none, problem.InvalidReport.Errorf("%s", e.Detail)
	}
	if err := n.Upgraded(ctx, "certification"); err != nil {
		return none, err
	}
	if err := n.AwaitControl(ctx); err != nil {
		return none, err
	}
	c, a, err := n.checkTestedAgent(&r)
	if err != nil {
		return none, err
	}
	passed, err := n.verifyTests(ctx, &r)
	if err != nil {
		return none, err
	}
	eval, err := n.verifyCases(ctx, &r, a.Capabilities)
	if err != nil {
		return none, err
	}
	if c.Tier = earned(&r, passed); c.Tier == control.TierNone {
		e := problem.NotEarned.Errorf("agent %s did not pass %s", r.AgentID, strings.Join(missing(&r, passed), ", "))
		if r.Eval == nil {
			e = e.WithHint("fix the agent or, if it accepts only its own kind of input, test it on your cases: quorate agent test %s --cases FILE", r.AgentID)
		}
		return none, e
	}
	if err := n.prepareReset(ctx, a, eval); err != nil {
		return none, err
	}
	c.Evidence, c.Passed, c.By, c.LifeMillis = sha256.Sum256(in.Report), strings.Join(passed, " "), in.By, api.CertificateLife.Milliseconds()
	var cmd ledger.Command = c
	if r.Eval != nil || n.FormatOf(spec.ControlShard) >= ledger.Format3 {
		if err := n.RequireFormat(ctx, ledger.Format3, "certificates for eval sets"); err != nil {
			return none, err
		}
		cmd = &control.CertifyVersion{Certify: *c, Eval: eval}
	}
	if err := n.change(ctx, r.AgentID, cmd); err != nil {
		return none, err
	}
	return n.Certificate(ctx, r.AgentID)
}

// prepareReset replicates the wrong answers that would revoke a new certificate, so that issuing it resets them.
func (n *Certificates) prepareReset(ctx context.Context, a *control.Agent, eval control.EvalResult) error {
	why := n.refutation(a.ID, a.Version, []control.TestResult{{EvalResult: eval}})
	switch {
	case why == "":
		return nil
	case n.FormatOf(spec.ControlShard) < ledger.Format5:
		return problem.NotEarned.Errorf("agent %s passed the tests, but %s", a.ID, why).WithHint("finish the cluster's upgrade and test it again, or deploy a fixed version")
	}
	return n.evidence.Flush(ctx)
}

// checkTestedAgent checks that the agent's current registration matches the one tested, and returns a partly
// filled command and the registration.
func (n *Certificates) checkTestedAgent(r *api.TestReport) (*control.Certify, *control.Agent, error) {
	c := &control.Certify{Agent: r.AgentID}
	var a control.Agent
	var m api.Manifest
	var runs api.Blueprint
	var alone string
	var can []string
	found := false
	n.Control.View(func(x *control.Control) {
		if a, found = x.Agent(r.AgentID); found {
			c.Incarnation = a.Incarnation
			_ = json.Unmarshal(a.Manifest, &m) // validated at registration
			runs, _ = blueprint.Lookup(x, m.Blueprint)
		}
		if id, ok := x.Identity(r.AgentID); ok {
			c.Key = id.Key
		}
		for _, d := range eligibility.DemandsAt(x, n.LedgerMillis()) {
			if d.Fleet == r.FleetID {
				alone = d.Only
			}
		}
	})
	for _, k := range m.Capabilities {
		can = append(can, k.Action+":"+k.Target)
	}
	said := slices.Clone(r.Capabilities)
	slices.Sort(said)
	slices.Sort(can)
	c.Model = m.Model()
	version, runsBlueprint := control.AgentVersion(a.Manifest), runs.Verified && (c.Model == "" || c.Model == runs.Model) && (runs.FleetID == "" || runs.FleetID == m.FleetID)
	var err error
	switch {
	case !found:
		err = problem.NoAgent(r.AgentID)
	case alone != r.AgentID:
		err = problem.InvalidReport.Errorf("fleet %.64q is not reserved for agent %s, so another agent may have run its tasks", r.FleetID, r.AgentID)
	case !runsBlueprint && slices.ContainsFunc(r.Tests, func(t api.AgentTest) bool { return t.Name == api.TestBlueprint && t.Outcome == api.TestPassed }):
		err = problem.InvalidReport.Errorf("agent %s does not declare a blueprint that is verified for its model and fleet", r.AgentID)
	case c.Model != r.Model:
		err = problem.TestOutdated(fmt.Sprintf("agent %s uses model %q, but %q was tested", r.AgentID, c.Model, r.Model))
	case !slices.Equal(said, can):
		err = problem.TestOutdated(fmt.Sprintf("agent %s has capabilities %s, but was tested with %s", r.AgentID, strings.Join(can, ", "), strings.Join(said, ", ")))
	case r.Version != "" && r.Version != version: // earlier clients send none
		err = problem.TestOutdated(fmt.Sprintf("agent %s runs version %s, but %.64q was tested", r.AgentID, version, r.Version))
	}
	return c, &a, err
}

// verifyTests checks a report against the tasks that it lists, and returns the names of the passed tests.
func (n *Certificates) verifyTests(ctx context.Context, r *api.TestReport) (passed []string, err error) {
	if len(r.Tests) > maxTests {
		return nil, problem.InvalidReport.Errorf("the report has %d tests; the limit is %d", len(r.Tests), maxTests)
	}
	for _, t := range r.Tests {
		if t.Outcome != api.TestPassed {
			continue
		}
		end, ofTasks := expectedStates[t.Name]
		switch {
		case !ofTasks && t.Name != api.TestReachable && t.Name != api.TestBlueprint && t.Name != api.TestCases:
			return nil, problem.InvalidReport.Errorf("unknown test %.64q", t.Name)
		case slices.Contains(passed, t.Name):
			return nil, problem.InvalidReport.Errorf("test %s is listed twice", t.Name)
		case ofTasks && len(t.Tasks) == 0, len(t.Tasks) > maxTestTasks:
			return nil, problem.InvalidReport.Errorf("test %s lists %d tasks; want 1 to %d", t.Name, len(t.Tasks), maxTestTasks)
		}
		for i, id := range t.Tasks {
			is, err := n.tasks.Task(ctx, id, 0)
			switch {
			case err != nil:
				return nil, err
			case is.FleetID != r.FleetID || !heldBy(&is, r.AgentID, t.Name):
				return nil, problem.InvalidReport.Errorf("test %s: task %s was not run by the tested agent in its test fleet (fleet %s, agent %q)", t.Name, id, is.FleetID, is.AgentID)
			case i == 0 && is.State != end.String():
				return nil, problem.InvalidReport.Errorf("test %s: task %s is %s; a pass requires %s", t.Name, id, is.State, end)
			}
		}
		passed = append(passed, t.Name)
	}
	return passed, nil
}

// heldBy reports whether the agent held a test's task. A cancelled task has no agent, so it passes this
// check. In the orchestrator test, the agent must have handed the task off to the task's current holder.
func heldBy(t *api.Task, agent, test string) bool {
	switch {
	case test == api.TestOrchestrator:
		return slices.ContainsFunc(t.Handoffs, func(h api.Handoff) bool {
			return h.State == api.HandoffAccepted && h.From == agent && h.To == t.AgentID && !h.Person
		})
	case t.AgentID == "":
		return t.State == ledger.StateCancelled.String()
	}
	return t.AgentID == agent
}

func earned(r *api.TestReport, passed []string) control.Tier {
	failed := false
	for _, t := range r.Tests {
		if t.Outcome != api.TestPassed && slices.Contains(essential, t.Name) {
			return control.TierNone
		}
		failed = failed || t.Outcome == api.TestFailed
	}
	for _, x := range tiers {
		has := !slices.ContainsFunc(x.need, func(name string) bool { return !slices.Contains(passed, name) })
		if has && !(failed && x.tier == control.TierCertified) {
			return x.tier
		}
	}
	return control.TierNone
}

// missing returns the tests that keep a report from earning any tier.
func missing(r *api.TestReport, passed []string) (names []string) {
	need := []string{api.TestReachable, api.TestWork}
	if r.Eval != nil {
		need = slices.Clone(tiers[0].need)
	}
	for _, t := range r.Tests {
		if (slices.Contains(essential, t.Name) || r.Eval != nil && t.Outcome == api.TestFailed) && !slices.Contains(need, t.Name) {
			need = append(need, t.Name)
		}
	}
	return slices.DeleteFunc(need, func(name string) bool { return slices.Contains(passed, name) })
}

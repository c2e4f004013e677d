package certification

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/policy/blueprint"
	"github.com/quorate/quorate/node/internal/policy/trust"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	reviewInterval = 2 * time.Second
	// Results have collapsed if the success rate is below a floor even at the upper end of its 95%
	// confidence interval. Live tasks differ from test cases, so the floor is liveMargin below the
	// score that the test required, and at least api.LowestMinScore.
	liveMargin  = 0.15
	confidenceZ = 1.96
	minBad      = 4.5 // five recent bad outcomes, less the weight that they have lost since
	// minBadRun is the number of bad outcomes after which a sudden decline outweighs a long good record.
	minBadRun = 15
	// collapsed starts the reason of a revocation that withdrawing verdicts can undo.
	collapsed = "its results collapsed"
)

// Run starts the periodic review of certificates.
func (n *Certificates) Run() { n.Loop(func() { n.Every(reviewInterval, n.review) }) }

// review revokes the certificates that the cluster's records no longer support. It runs on the control leader.
func (n *Certificates) review() {
	if _, leads := n.LedHere()[spec.ControlShard]; !leads {
		return
	}
	var valid []*ledger.Certificate
	var verified map[string]bool
	unverified := map[string]bool{} // set of agents
	n.Control.View(func(c *ledger.Control) {
		for _, x := range c.Certificates() {
			if x.Tested == nil || x.Worthless(c.Cluster().ID, n.LedgerMillis()) != "" {
				continue
			}
			valid = append(valid, x)
			if a, ok := c.Agent(x.Agent); ok && x.Tier == ledger.TierBlueprint {
				if verified == nil {
					verified = blueprint.Verified(c)
				}
				unverified[x.Agent] = !verified[blueprint.Named(a.Capabilities)]
			}
		}
	})
	for _, x := range valid {
		why := n.collapse(x.Agent, x.Tested.Version, x.Tested.Results)
		if unverified[x.Agent] {
			why = "its blueprint is no longer verified"
		}
		if why == "" {
			continue
		}
		if err := n.change(n.Ctx, x.Agent, &ledger.CertificateEnd{Agent: x.Agent, Reason: why}); err != nil {
			return // the next review tries again
		}
		n.Cfg.Logger.Warn("revoked a certificate", "layer", "L6", "agent", x.Agent, "reason", why)
	}
}

// collapse returns how a version's evidence contradicts its test results, or "" if it does not. The
// text names no capability, because the evidence may come from a fleet that the reader cannot see.
func (n *Certificates) collapse(agent, version string, results []ledger.TestResult) string {
	type group struct {
		action string
		floor  float64
	}
	sums := map[group]trust.Weights{} // for agents whose tasks rarely repeat a target
	for _, e := range n.evidence.Evidence(agent, version) {
		action, target, _ := strings.Cut(e.Capability, ":")
		g, w := group{action, floorOf(results, action, target)}, trust.Weights{Good: e.Good, Bad: e.Bad}
		sums[g] = trust.Weights{Good: sums[g].Good + w.Good, Bad: sums[g].Bad + w.Bad}
		if e.Degraded {
			if run := n.evidence.Record(agent, n.LedgerMillis()).Forecast(e.Capability, 0, false).Weights; run.Bad >= minBadRun {
				w = run
			}
		}
		if why := belowFloor(w, g.floor); why != "" {
			return why
		}
	}
	for g, w := range sums {
		if why := belowFloor(w, g.floor); why != "" {
			return why
		}
	}
	return ""
}

// floorOf returns the success rate that test results promise for a capability, or 0 if none covers it.
func floorOf(results []ledger.TestResult, action, target string) (floor float64) {
	for i := range results {
		if r := &results[i]; r.Set == "" || pattern.Covers(r.Capability, action, target) {
			floor = max(floor, api.LowestMinScore, float64(r.MinScore)/ledger.FullScore-liveMargin)
		}
	}
	return floor
}

func belowFloor(w trust.Weights, floor float64) string {
	if w.Bad < minBad || upperBound(w.Good, w.Total()) >= floor {
		return ""
	}
	return fmt.Sprintf(collapsed+": %.0f%% of about %.0f recent tasks for a certified capability were good, and the minimum is %.0f%%", 100*w.Good/w.Total(), w.Total(), 100*floor)
}

// upperBound returns the upper end of the Wilson score interval of a proportion.
func upperBound(good, all float64) float64 {
	p, z2 := good/all, confidenceZ*confidenceZ
	return (p + z2/(2*all) + confidenceZ*math.Sqrt(p*(1-p)/all+z2/(4*all*all))) / (1 + z2/all)
}

// Check adds the status of certificates and requirements to the doctor report.
func (n *Certificates) Check(_ context.Context, add route.AddCheck) {
	valid, invalid, unbound, withoutCases := 0, 0, 0, 0
	n.Control.View(func(c *ledger.Control) {
		for _, x := range c.Certificates() {
			if x.Worthless(c.Cluster().ID, n.LedgerMillis()) != "" {
				invalid++
			} else if valid++; x.Tested == nil {
				unbound++
			}
		}
		for _, x := range c.Demands() {
			for i, d := range x.List {
				if d.Tier != ledger.TierBlueprint && x.Eval(i).Set == "" {
					withoutCases++
				}
			}
		}
	})
	status, hint := "ok", ""
	text := fmt.Sprintf("agents with a valid certificate: %d; with an invalid one: %d", valid, invalid)
	if withoutCases > 0 {
		text += fmt.Sprintf("; requirements without an eval set: %d (add one with quorate agent demand --cases)", withoutCases)
	}
	if unbound > 0 && n.FormatOf(spec.ControlShard) >= ledger.Format3 {
		status, hint = "warn", "run quorate agent test ID for each certificate without agent_version in GET /v1/certification"
		text += fmt.Sprintf("; certificates that apply to every version of their agent: %d", unbound)
	}
	add(6, "certification", status, hint, "%s", text)
}

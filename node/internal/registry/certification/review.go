package certification

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/blueprint"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	reviewInterval = 2 * time.Second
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
	type holder struct {
		agent control.Agent
		control.Certificate
	}
	valid := map[uint64]holder{} // by audit record, so that replicas are reviewed once
	var verified map[string]bool
	n.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) {
			x, _ := c.Certificate(a.ID)
			if x.Tested == nil || x.Worthless(c.Cluster().ID, n.LedgerMillis()) != "" {
				return
			}
			valid[x.Record] = holder{*a, x}
			if x.Tier == control.TierBlueprint && verified == nil {
				verified = blueprint.Verified(c)
			}
		})
	})
	for _, x := range valid {
		why := n.refutation(x.agent.ID, x.Tested.Version, x.Tested.Results)
		if x.Tier == control.TierBlueprint && !verified[blueprint.Named(x.agent.Capabilities)] {
			why = "its blueprint is no longer verified"
		}
		if why == "" {
			continue
		}
		if err := n.change(n.Ctx, x.agent.ID, &control.CertificateEnd{Agent: x.agent.ID, Manifest: sha256.Sum256(x.agent.Manifest), Reason: why}); err != nil {
			return // the next review tries again
		}
		n.Cfg.Logger.Warn("revoked a certificate", "layer", "L6", "agent", x.agent.ID, "reason", why)
	}
}

// refutation returns how a version's wrong answers contradict its test results, or "" if they do not.
func (n *Certificates) refutation(agent, version string, results []control.TestResult) string {
	n.evidence.Refresh(agent)
	if why := n.evidence.Refutation(agent, version, results, n.LedgerMillis()); why != "" {
		return collapsed + ": " + why
	}
	return ""
}

// Check adds the status of certificates and requirements to the doctor report.
func (n *Certificates) Check(_ context.Context, add route.AddCheck) {
	valid, invalid, unbound, withoutCases := 0, 0, 0, 0
	n.Control.View(func(c *control.Control) {
		for _, x := range c.Certificates() {
			if x.Worthless(c.Cluster().ID, n.LedgerMillis()) != "" {
				invalid++
			} else if valid++; x.Tested == nil {
				unbound++
			}
		}
		for _, x := range c.Demands() {
			for i, d := range x.List {
				if d.Tier != control.TierBlueprint && x.Eval(i).Set == "" {
					withoutCases++
				}
			}
		}
	})
	status, hint := route.CheckOK, ""
	text := fmt.Sprintf("agents with a valid certificate: %d; with an invalid one: %d", valid, invalid)
	if withoutCases > 0 {
		text += fmt.Sprintf("; requirements without an eval set: %d (see --cases in quorate agent demand --help)", withoutCases)
	}
	if unbound > 0 && n.FormatOf(spec.ControlShard) >= ledger.Format3 {
		status, hint = route.CheckWarn, "run quorate agent test ID for each certificate without agent_version in GET /v1/certification"
		text += fmt.Sprintf("; certificates that apply to every version of their agent: %d", unbound)
	}
	add(route.LayerVerification, "certification", status, hint, "%s", text)
}

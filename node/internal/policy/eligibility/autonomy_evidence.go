package eligibility

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/sched"
)

// A fleet with a minimum of evidence queues its unapproved tasks in classes that have the minimum as a label. An
// agent gets such a copy only of the exact capabilities that it has proved, never of a wildcard.

// proofRule is a trust tier together with a minimum number of results.
type proofRule struct {
	trust   uint8
	results int
}

// provenClass returns the class for a minimum of results, in addition to a guard and a certificate.
func provenClass(guard uint8, results int, q *qualification, capability string) string {
	return sched.Labeled(guard, append(q.labels(), "results>"+strconv.Itoa(results)), capability)
}

// CapabilityOf returns the capability of a scheduler class, without its guard, labels and scope.
func CapabilityOf(class string) string {
	name, _, _ := sched.CutScope(sched.Unguarded(class))
	return name
}

// addProofRule records the minimum evidence of an autonomy policy whose tier is already in a.trust.
func (a *requirements) addProofRule(x *control.Autonomy) {
	rule := proofRule{a.trust[x.Fleet], int(x.MinEvidence)}
	if a.results[x.Fleet] = rule.results; rule.results > 0 && !slices.Contains(a.proofs, rule) {
		a.proofs = append(a.proofs, rule)
	}
}

// resultsOf returns the minimum evidence for a fleet's unapproved tasks, or 0.
func (a *requirements) resultsOf(fleet string) int {
	if a == nil {
		return 0
	}
	if results, ok := a.results[fleet]; ok {
		return results
	}
	return a.results[control.EveryFleet]
}

// proven returns the classes with a minimum of evidence that an agent may take. guarded lists the classes whose
// other requirements it meets.
func (n *Service) proven(of *requirements, agent string, guarded []string) (out []string) {
	if len(of.proofs) == 0 {
		return nil
	}
	record, held := n.scores.Record(agent, n.LedgerMillis()), n.certificateOf(of, agent)
	for _, capability := range record.Capabilities() {
		certified := held.proves(of, capability)
		for _, rule := range of.proofs {
			if !n.scores.Proves(agent, capability, rule.results, guards[rule.trust-1].score, n.LedgerMillis()) {
				continue
			}
			for _, g := range of.guards {
				if trust, _ := guardParts(g); trust == rule.trust && sched.Matches(guarded, sched.Guarded(g, capability)) {
					out = append(out, provenClass(g, rule.results, &certified, capability))
				}
			}
		}
	}
	return out
}

// unproven returns why an agent's evidence for a capability is not enough for a fleet's unapproved task, or "".
func (n *Service) unproven(of *requirements, fleet, capability, agent string) string {
	results, tier := of.resultsOf(fleet), guards[of.trustOf(fleet)-1]
	if results == 0 {
		return ""
	}
	switch proof := n.scores.Record(agent, n.LedgerMillis()).Proof(capability); {
	case n.scores.Proves(agent, capability, results, tier.score, n.LedgerMillis()):
		return ""
	case proof.Results() < results:
		return fmt.Sprintf("has %d of the %d results for %s that fleet %s requires; it earns them with approved tasks", proof.Results(), results, capability, fleet)
	default:
		return fmt.Sprintf("is not %s for %s: its success rate is %.2f, and fleet %s requires %.2f", tier.level, capability, proof.Rate(), fleet, tier.score)
	}
}

// Reconsider handles a change in an agent's evidence, and reports whether the agent may qualify for different tasks.
func (n *Service) Reconsider(agent string, worse bool) bool {
	of := n.autonomy.of.Load()
	if of == nil || !worse && len(of.proofs) == 0 {
		return false
	}
	if worse {
		n.autonomy.mu.Lock()
		delete(n.autonomy.mu.scores, agent)
		n.autonomy.mu.Unlock()
	}
	return true
}

// Check reports the autonomy settings that admit an agent without any results.
func (n *Service) Check(_ context.Context, add route.AddCheck) {
	of := n.autonomy.of.Load()
	if of == nil || len(of.trust) == 0 {
		return
	}
	var lax []string
	for fleet := range of.trust {
		if of.results[fleet] == 0 {
			lax = append(lax, fleet)
		}
	}
	if slices.Sort(lax); len(lax) == 0 {
		add(route.LayerGovernance, "autonomy", route.CheckOK, "", "every autonomy setting requires evidence for the task's capability")
		return
	}
	hint := fmt.Sprintf("quorate agent autonomy --fleet '%s' --tier %s --min-evidence 20", lax[0], guards[of.trust[lax[0]]-1].level)
	add(route.LayerGovernance, "autonomy", route.CheckWarn, hint, "agents need no results for the task's capability to work without approval in: %.256s", strings.Join(lax, ", "))
}

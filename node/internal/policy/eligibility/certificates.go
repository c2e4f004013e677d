package eligibility

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/policy/blueprint"
	"github.com/quorate/quorate/sched"
)

// This file decides whether an agent's certificate meets a fleet's requirements. Both sides are
// reduced to a [qualification]. The scheduler compares them as guards and labels, so that a task
// waits in its queue for an agent that qualifies. [Service.Unqualified] compares them again before a lease
// is handed out.

// qualification is what a task requires of an agent, or what an agent's certificate proves for a capability.
type qualification struct {
	tier      control.Tier
	blueprint bool // the agent runs a verified blueprint; a higher tier does not imply this
	evals     []control.EvalDemand
}

// labels returns the scheduler labels for the parts of q that its tier does not express.
func (q *qualification) labels() (labels []string) {
	if q.blueprint && q.tier > control.TierBlueprint {
		labels = append(labels, api.TierBlueprint)
	}
	for _, e := range q.evals {
		labels = append(labels, e.Set+">"+strconv.Itoa(int(e.MinScore)))
	}
	return labels
}

// reaches reports whether q has what a guard's tier stands for.
func (q *qualification) reaches(tier control.Tier) bool {
	return q.tier >= tier && (tier != control.TierBlueprint || q.blueprint)
}

// required returns the qualification that a fleet requires for a capability.
func (a *requirements) required(fleet, capability string) (q qualification) {
	if a == nil || len(a.fleets) == 0 {
		return q
	}
	x, ok := a.fleets[fleet]
	if !ok {
		if x = a.fleets[control.EveryFleet]; x == nil {
			return q
		}
	}
	action, target, _ := strings.Cut(capability, ":")
	for i, d := range x.List {
		if !pattern.Covers(d.Capability, action, target) {
			continue
		}
		q.tier, q.blueprint = max(q.tier, d.Tier), q.blueprint || d.Tier == control.TierBlueprint
		if e := x.Eval(i); e.Set != "" && !slices.Contains(q.evals, e) {
			q.evals = append(q.evals, e)
		}
	}
	return q
}

// certificate is the valid part of an agent's certificate. The zero value proves nothing.
type certificate struct {
	results   []control.TestResult
	blueprint bool   // the agent's blueprint is still verified
	invalid   string // why a certificate that the agent has does not apply
	fromCases bool   // the certificate, valid or not, has a result for an eval set
}

func (n *Service) certificateOf(of *requirements, agent string) (held certificate) {
	n.Control.View(func(c *control.Control) {
		x, ok := c.Certificate(agent)
		if !ok {
			return
		}
		held.fromCases = slices.ContainsFunc(x.Results(), func(r control.TestResult) bool { return r.Set != "" })
		if held.invalid = x.Worthless(c.Cluster().ID, n.LedgerMillis()); held.invalid != "" {
			return
		}
		held.results = x.Results()
		if len(of.blueprints) > 0 {
			a, _ := c.Agent(agent)
			held.blueprint = of.blueprints[blueprint.Named(a.Capabilities)]
		}
	})
	return held
}

// proves returns what a certificate proves for all the tasks that a capability matches. The general
// suite counts for every capability, and an eval set only for the one that it tested.
func (c *certificate) proves(of *requirements, capability string) (q qualification) {
	for i := range c.results {
		r := &c.results[i]
		if r.Set != "" && narrow(capability, r.Capability) != capability {
			continue
		}
		q.tier = max(q.tier, r.Tier)
		q.blueprint = q.blueprint || c.blueprint && slices.Contains(strings.Fields(r.Passed), api.TestBlueprint)
		for _, score := range of.minScores[r.Set] {
			if r.Reaches(score) {
				q.evals = append(q.evals, control.EvalDemand{Set: r.Set, MinScore: score})
			}
		}
	}
	return q
}

// narrow returns the part of a capability that a tested capability covers, or "" if there is none.
// A tested action also covers its form with the agent's blueprint.
func narrow(capability, tested string) string {
	action, target, _ := strings.Cut(capability, ":")
	testedAction, testedTarget, _ := strings.Cut(tested, ":")
	switch {
	case action == pattern.Any:
		action = testedAction
	case testedAction != pattern.Any && action != testedAction && !strings.HasPrefix(action, testedAction+"@"):
		return ""
	}
	switch {
	case target == pattern.Any:
		target = testedTarget
	case testedTarget != pattern.Any && target != testedTarget:
		return ""
	}
	return action + ":" + target
}

// offer is a capability of an agent, with what its certificate proves for it.
type offer struct {
	capability string
	qualification
}

// certifiedOffers returns an agent's capabilities, and the parts of them that eval sets have tested.
func (n *Service) certifiedOffers(of *requirements, agent string, caps []string) []offer {
	var held certificate
	if len(of.fleets) > 0 {
		held = n.certificateOf(of, agent)
	}
	list := make([]offer, 0, len(caps))
	for _, c := range caps {
		list = append(list, offer{c, held.proves(of, c)})
		for i := range held.results {
			if r := &held.results[i]; r.Set != "" {
				if part := narrow(c, r.Capability); part != "" && part != c {
					list = append(list, offer{part, held.proves(of, part)})
				}
			}
		}
	}
	return list
}

// appendGuarded appends a guarded copy of each offer that reaches the guard's tier.
func appendGuarded(caps []string, guard uint8, tier control.Tier, offers []offer) []string {
	for i := range offers {
		o := &offers[i]
		if !o.reaches(tier) {
			continue
		}
		caps = append(caps, sched.Guarded(guard, o.capability)) // the only form that older nodes match
		if labels := o.labels(); len(labels) > 0 && tier != control.TierNone {
			caps = append(caps, sched.Labeled(guard, labels, o.capability))
		}
	}
	return caps
}

// lacks describes the first certificate requirement of a fleet that an agent does not meet for a
// capability, and returns the command that tests it. Both are empty if it meets all.
func (n *Service) lacks(fleet, capability, agent string) (what, remedy string) {
	of := n.autonomy.of.Load()
	need := of.required(fleet, capability)
	if need.tier == control.TierNone {
		return "", ""
	}
	held := n.certificateOf(of, agent)
	has := held.proves(of, capability)
	remedy = "quorate agent test " + agent
	missing := slices.IndexFunc(need.evals, func(e control.EvalDemand) bool { return !slices.Contains(has.evals, e) })
	switch {
	case missing >= 0:
		e := need.evals[missing]
		what = fmt.Sprintf("the score of %g%% on eval set %s", float64(e.MinScore)/10, e.Set)
	case need.blueprint && !has.blueprint:
		what = "the certificate for a verified blueprint"
	case !has.reaches(need.tier):
		what = "the " + need.tier.String() + " certificate"
	default:
		return "", ""
	}
	if missing >= 0 || held.fromCases {
		remedy += " --cases FILE"
	}
	if what = fmt.Sprintf("lacks %s that fleet %s requires for %s", what, fleet, capability); held.invalid != "" {
		what += " (its certificate is invalid: " + held.invalid + ")"
		if n.refuted(agent) {
			remedy += " once the cause of its wrong answers is fixed, or quorate eval --withdraw RUN if a run was mis-scored"
		}
	}
	return what, remedy
}

// refuted reports whether an agent's wrong answers contradict its certificate.
func (n *Service) refuted(agent string) bool {
	var a control.Agent
	var x control.Certificate
	n.Control.View(func(c *control.Control) {
		a, _ = c.Agent(agent)
		x, _ = c.Certificate(agent)
	})
	return n.scores.Refutation(agent, a.Version, x.Results(), n.LedgerMillis()) != ""
}

// Unqualified reports whether an agent must not get a lease that the scheduler chose for it. Its
// certificate or the requirements may have changed while it waited.
func (n *Service) Unqualified(l *api.Lease, fleet, agent string) bool {
	of := n.autonomy.of.Load()
	if of == nil || len(of.fleets) == 0 || of.onlyOf(fleet) != "" || l.Action == api.CarrierAction {
		return false
	}
	what, _ := n.lacks(fleet, l.Action+":"+l.Target, agent)
	return what != ""
}

// blueprintsChanged reloads the requirements if they depend on which blueprints are verified.
func (n *Service) blueprintsChanged() {
	if of := n.autonomy.of.Load(); of != nil && of.blueprints != nil {
		n.reloadRequirements()
	}
}

// index prepares the lookups for the requirements of one fleet.
func (a *requirements) index(c *control.Control, x *control.Demands) {
	for i, d := range x.List {
		if d.Tier == control.TierBlueprint && a.blueprints == nil {
			a.blueprints = blueprint.Verified(c)
		}
		if e := x.Eval(i); e.Set != "" && !slices.Contains(a.minScores[e.Set], e.MinScore) {
			if a.minScores == nil {
				a.minScores = map[string][]uint32{}
			}
			a.minScores[e.Set] = append(a.minScores[e.Set], e.MinScore)
		}
	}
}

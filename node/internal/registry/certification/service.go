package certification

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/policy/trust"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/registry/identity"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Certificates issues and manages agent certificates.
type Certificates struct {
	*route.Router
	fleets *fleet.Service
	ids    *identity.Identities
	tasks  *tasks.Tasks

	evidence *trust.Service
}

// New returns a Certificates.
func New(r *route.Router, fleets *fleet.Service, ids *identity.Identities, t *tasks.Tasks, evidence *trust.Service) *Certificates {
	return &Certificates{r, fleets, ids, t, evidence}
}

func (n *Certificates) shown(x *control.Certificate, cluster [16]byte) api.Certificate {
	out := api.Certificate{AgentID: x.Agent, Tier: x.Tier.String(), Why: x.Worthless(cluster, n.LedgerMillis()), IssuedAt: spec.TimeOf(x.Millis), ExpiresAt: spec.TimeOf(x.EndMillis),
		Model: x.Model, Evidence: hex.EncodeToString(x.Evidence[:]), Passed: strings.Fields(x.Passed), By: x.By, ClusterID: hex.EncodeToString(x.Cluster[:]),
		Record: fmt.Sprintf("%d/%d", spec.ControlShard, x.Record)}
	if out.Valid = out.Why == ""; x.Key != [32]byte{} {
		out.PublicKey = "ed25519:" + hex.EncodeToString(x.Key[:])
	}
	if x.Tested != nil {
		out.Version = x.Tested.Version
	}
	if control.IsDeployment(x.Subject) {
		out.Deployment = strings.TrimSuffix(x.Subject, " "+out.Version)
	}
	for _, r := range x.Results() {
		if r.Set == "" {
			out.SuiteTier = r.Tier.String()
			continue
		}
		out.Evals = append(out.Evals, api.CertifiedEval{Capability: r.Capability, EvalSet: r.Set, Cases: int(r.Cases), Correct: int(r.Correct),
			Score: float64(r.Correct) / float64(r.Cases), MinScore: float64(r.MinScore) / control.FullScore})
	}
	return out
}

// Certificate returns an agent's certificate, even if it is no longer valid.
func (n *Certificates) Certificate(ctx context.Context, agent string) (out api.Certificate, err error) {
	if err := n.AwaitControl(ctx); err != nil {
		return out, err
	}
	known := false
	n.Control.View(func(c *control.Control) {
		var x control.Certificate
		if x, known = c.Certificate(agent); known {
			out = n.shown(&x, c.Cluster().ID)
		}
	})
	if !known || !n.ids.Sees(ctx, agent) {
		return api.Certificate{}, problem.NoCertificate(agent)
	}
	if s := n.evidence.Suspension(agent); out.Valid && s.Bars(control.AnyCapability) {
		out.Suspended = s.Cause
	}
	return out, nil
}

// Certificates lists the certificates that match f.
func (n *Certificates) Certificates(ctx context.Context, f api.CertificateFilter) (api.CertificatePage, error) {
	page := api.CertificatePage{Certificates: []api.Certificate{}}
	limit, err := problem.PageLimit(f.Limit)
	if err != nil {
		return page, err
	}
	cur, err := problem.OpenCursor(n.CursorKey, "certificates", f.Cursor)
	if err != nil {
		return page, err
	}
	if _, err := control.ParseTier(f.Tier); err != nil && f.Tier != "" {
		return page, problem.UnknownTier(f.Tier, tierNames)
	}
	if err := n.AwaitControl(ctx); err != nil {
		return page, err
	}
	caller := api.CallerOf(ctx)
	n.Control.View(func(c *control.Control) {
		for _, x := range c.Certificates() {
			key := cmp.Or(x.Subject, x.Agent)
			if key <= string(cur.After) || f.Tier != "" && f.Tier != x.Tier.String() || !n.listed(c, &caller, x) {
				continue
			}
			if len(page.Certificates) == limit {
				page.NextCursor = problem.Cursor{Kind: "certificates", After: cur.After}.Seal(n.CursorKey)
				return
			}
			page.Certificates = append(page.Certificates, n.shown(x, c.Cluster().ID))
			cur.After = []byte(key)
		}
	})
	return page, nil
}

// listed reports whether a caller's list has a certificate. A deployment has one per version, and an agent ID one.
func (n *Certificates) listed(c *control.Control, caller *api.Caller, x *control.Certificate) bool {
	if i := strings.LastIndex(x.Subject, "/"); i >= 0 {
		name, shared := strings.CutPrefix(x.Subject[:i], "*")
		return !caller.Confined() || ops.Home{Fleet: name, Dedicated: !shared}.VisibleTo(caller)
	}
	current, _ := c.Certificate(x.Agent)
	return current.Subject == x.Subject && n.ids.Visible(c, caller, x.Agent)
}

// Certification returns an agent's status in the published format. An unknown agent is reported as
// not certified.
func (n *Certificates) Certification(ctx context.Context, agent string) (api.Certification, error) {
	c, err := n.Certificate(ctx, agent)
	out := api.Certification{Platform: agent, Certified: c.Valid && c.Tier == api.TierCertified, Valid: c.Valid, Why: c.Why}
	switch e := problem.From(err); {
	case err != nil && e.Code == problem.NoCertificate("").Code:
		out.Why = e.Detail
		return out, nil
	case err != nil:
		return out, err
	case c.Valid && !out.Certified:
		out.Why = "its tier is " + c.Tier
	}
	out.Tier, out.Issued, out.Expires = c.Tier, &c.IssuedAt, &c.ExpiresAt
	return out, nil
}

// Withdraw revokes an agent's certificate.
func (n *Certificates) Withdraw(ctx context.Context, agent, reason string) error {
	by := api.CallerOf(ctx).Name
	if e := spec.CheckBy(by); e != nil {
		return e
	}
	if reason == "" {
		reason = "withdrawn"
	}
	return n.change(ctx, agent, &control.CertificateEnd{Agent: agent, Reason: spec.SanitizeText(reason), By: by})
}

func (n *Certificates) change(ctx context.Context, agent string, c ledger.Command) error {
	if err := n.Upgraded(ctx, "certification"); err != nil {
		return err
	}
	err := n.CommitControl(ctx, c, func(o ledger.Outcome) *api.Error { return problem.RefusedCertificate(agent, o) })
	if err == nil {
		n.Propagate(ctx)
	}
	return err
}

var tierNames = []string{api.TierBlueprint, api.TierReady, api.TierCertified}

// Demands returns a fleet's certification requirements, falling back to the default for all fleets.
func (n *Certificates) Demands(ctx context.Context, fleet string) (api.FleetCertification, error) {
	out := api.FleetCertification{FleetID: fleet, Demands: []api.TierDemand{}}
	if err := n.AwaitControl(ctx); err != nil {
		return out, err
	}
	n.Control.View(func(c *control.Control) {
		list := eligibility.DemandsAt(c, n.LedgerMillis())
		i := slices.IndexFunc(list, func(x control.Demands) bool { return x.Fleet == fleet })
		if i < 0 {
			i = slices.IndexFunc(list, func(x control.Demands) bool { return x.Fleet == control.EveryFleet })
		}
		if i < 0 {
			return
		}
		x := &list[i]
		out.Demands = append(out.Demands, shownDemands(x)...)
		if out.OnlyAgent = x.Only; x.EndMillis != 0 {
			out.EndsAt = spec.TimePtr(x.EndMillis)
		}
		if x.Fleet == fleet {
			out.By, out.SetAt = x.By, spec.TimePtr(x.SetMillis)
		}
	})
	return out, nil
}

func shownDemands(x *control.Demands) (list []api.TierDemand) {
	for i, d := range x.List {
		e := x.Eval(i)
		list = append(list, api.TierDemand{Capability: d.Capability, Tier: d.Tier.String(), EvalSet: e.Set, MinScore: float64(e.MinScore) / control.FullScore})
	}
	return list
}

// withDemands returns the command that sets c with the given requirements.
func (n *Certificates) withDemands(ctx context.Context, c *control.FleetDemands, list []api.TierDemand) (ledger.Command, error) {
	evals := make([]control.EvalDemand, len(list))
	for i, d := range list {
		if err := pattern.CheckCapability(d.Capability); err != nil {
			return nil, problem.InvalidDemand.Errorf("%v", err)
		}
		tier, err := control.ParseTier(d.Tier)
		if err != nil {
			return nil, problem.UnknownTier(d.Tier, tierNames)
		}
		if d.EvalSet != "" || d.MinScore != 0 {
			if evals[i], err = evalDemandOf(d.EvalSet, d.MinScore); err != nil {
				return nil, problem.InvalidDemand.Errorf("%v", err)
			}
		}
		c.List = append(c.List, control.Demand{Capability: d.Capability, Tier: tier})
	}
	if !slices.ContainsFunc(evals, func(e control.EvalDemand) bool { return e.Set != "" }) {
		return c, nil
	}
	return &control.FleetEvalDemands{FleetDemands: *c, Evals: evals}, n.RequireFormat(ctx, ledger.Format3, "required eval sets")
}

// SetDemands replaces a fleet's certification requirements. If remove is true, it resets them to
// the default.
func (n *Certificates) SetDemands(ctx context.Context, in api.FleetCertification, remove bool) (api.FleetCertification, error) {
	c := &control.FleetDemands{Fleet: in.FleetID, Remove: remove, Only: in.OnlyAgent, By: in.By}
	if e := spec.CheckBy(in.By); e != nil {
		return in, e
	}
	for what, s := range map[string]string{"fleet_id": in.FleetID, "only_agent": in.OnlyAgent} {
		if e := spec.CheckNames(what, s); e != nil {
			return in, e
		}
		if e := spec.CheckText(what, s); e != nil && !remove {
			return in, e
		}
	}
	switch {
	case !remove && len(in.Demands) == 0 && in.OnlyAgent == "":
		return in, problem.InvalidDemand.Errorf("demands is empty; use DELETE to reset the fleet to the default")
	case len(in.Demands) > control.MaxDemands:
		return in, problem.InvalidDemand.Errorf("demands has %d entries; the limit is %d", len(in.Demands), control.MaxDemands)
	case !(in.Seconds >= 0 && in.Seconds <= api.CertificateLife.Seconds()):
		return in, problem.InvalidDemand.Errorf("for_seconds %g must be between 0 and one year", in.Seconds)
	case in.OnlyAgent != "" && !remove && api.CallerOf(ctx).Fleet != "": // it would exempt the fleet from gates and approvals
		return in, problem.FleetNotYours(api.CallerOf(ctx).Fleet, "only_agent, which only a cluster administrator can set")
	case in.FleetID == control.EveryFleet && in.OnlyAgent != "":
		return in, problem.InvalidDemand.Errorf("only_agent cannot be set for all fleets")
	case !remove && len(in.Demands) > 0 && pattern.Partial(in.FleetID):
		return in, problem.InvalidDemand.Errorf("fleet_id %.64q is a pattern; name one fleet, or use * alone to set the default", in.FleetID)
	}
	c.LifeMillis = int64(in.Seconds * 1000)
	cmd, err := n.withDemands(ctx, c, in.Demands)
	if err != nil {
		return in, err
	}
	if err := n.change(ctx, "", cmd); err != nil {
		if e := problem.From(err); e.Code == "invalid_report" {
			return in, problem.InvalidDemand.Errorf("%s", e.Detail)
		}
		return in, err
	}
	return n.Demands(ctx, in.FleetID)
}

// changeDemands is like SetDemands, but keeps a fleet's admin from weakening the cluster's requirements.
func (n *Certificates) changeDemands(ctx context.Context, in api.FleetCertification, remove bool) (api.FleetCertification, error) {
	if in.OnlyAgent != "" { // a temporary fleet for an agent test
		return n.SetDemands(ctx, in, remove)
	}
	every, err := n.Demands(ctx, control.EveryFleet)
	if err != nil {
		return in, err
	}
	meets := func(d api.TierDemand) bool {
		return slices.ContainsFunc(in.Demands, func(x api.TierDemand) bool {
			return x.Capability == d.Capability && x.Tier == d.Tier && (d.EvalSet == "" || x.EvalSet == d.EvalSet && cmp.Or(x.MinScore, api.DefaultMinScore) >= d.MinScore)
		})
	}
	c := fleet.Change{Setting: &control.FleetDemands{Fleet: in.FleetID}, Remove: remove,
		MeetsDefault: !slices.ContainsFunc(every.Demands, func(d api.TierDemand) bool { return !meets(d) })}
	err = n.fleets.Change(ctx, c, func() (err error) {
		in, err = n.SetDemands(ctx, in, remove)
		return err
	})
	return in, err
}

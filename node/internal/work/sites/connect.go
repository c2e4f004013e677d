package sites

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	maxGenerationStep = 1 << 24 // keeps a generation below 2^53 for millions of starts
	maxFormer         = 16      // cluster IDs that the hub remembers of a site
)

// Connect registers a link. It writes nothing if the link is known as it is.
func (s *Service) Connect(ctx context.Context, in api.LinkConnect) (out api.LinkConnected, err error) {
	if err := cmp.Or(checkName(in.Site), checkPatterns(in.Outbound, in.Inbound)); err != nil {
		return out, err
	}
	if err := s.r.RequireFormat(ctx, ledger.Format6, "a link"); err != nil {
		return out, err
	}
	old, err := s.current(ctx, in.Site)
	if err != nil {
		return out, err
	}
	var next stored
	promoted, superseded := promoteToken(ctx, old, in.Identity)
	if in.Identity == nil {
		next, err = s.atSite(ctx, old, &in)
	} else {
		next, err = s.atHub(ctx, promoted, &in)
	}
	if err != nil {
		return out, err
	}
	s.noteKeyOrigin(old, &next, in.FirstClusterID)
	next.Value.Outbound, next.Value.Inbound = in.Outbound, in.Inbound
	if err := s.register(ctx, &next); err != nil {
		return out, err
	}
	if old == nil || !reflect.DeepEqual(old.Value, next.Value) {
		asNode := api.WithCaller(ctx, api.Caller{Name: AgentOf(in.Site)}) // the record stays its administrator's
		if err := s.revoke(asNode, superseded...); err != nil {
			return out, err
		}
		if err := s.put(asNode, &next); err != nil {
			return out, errConcurrent(err)
		}
	}
	out.Parts = s.acceptsParts()
	out.MaxPayloadBytes = s.payloadLimit()
	out.Carry = s.acceptsCarry()
	out.Confirm = s.hasFormat9()
	out.FirstClusterID = next.Value.FirstClusterID
	out.Version = s.r.Cfg.Version
	out.Identity, out.Contested = next.Value.Identity, next.Value.Contested
	if next.Value.AtSite && !next.Value.Approves && len(in.Inbound) > 0 {
		out.Warnings = []string{"effects from the hub will need another approval here; to waive it, run the link with the admin socket or a cluster administrator's token"}
	}
	return out, nil
}

// SetStatus records whether this site's link is connected to its hub. It writes only a change.
func (s *Service) SetStatus(ctx context.Context, in api.LinkStatus) error {
	x, err := s.current(ctx, in.Site)
	if err != nil {
		return err
	}
	if err := checkRef(ctx, x, &in.LinkRef); err != nil {
		return err
	}
	if !x.Value.AtSite {
		return problem.InvalidSite.Errorf("this cluster is the hub of site %s; send the status to the site's own node", in.Site)
	}
	if in.Generation != x.Value.Identity.Generation || x.Value.Offline != in.Online {
		return nil
	}
	x.Value.Offline = !in.Online
	if err := s.put(api.WithCaller(ctx, api.Caller{Name: AgentOf(in.Site)}), x); err != nil {
		return errConcurrent(err)
	}
	return nil
}

// errConcurrent makes a client repeat a request that has raced with another write.
func errConcurrent(err error) error {
	if e := problem.From(err); e.Code == "revision_conflict" {
		e.Retry = api.RetryLater
		return e
	}
	return err
}

// atSite returns the next record of this cluster's own link.
func (s *Service) atSite(ctx context.Context, old *stored, in *api.LinkConnect) (stored, error) {
	next := stored{Fleet: cmp.Or(in.FleetID, api.DefaultFleet), Name: in.Site, Revision: resource.Create, Value: record{AtSite: true}}
	switch {
	case !mayRunLink(ctx, in.Site):
		return next, errMayNotRunLink(in.Site)
	case old == nil:
		next.Value.AlwaysScoped = s.hasFormat7()
	case !old.Value.AtSite:
		return next, problem.InvalidSite.Errorf("this cluster is the hub of site %s; run the link against the site's own node, with --api or QUORATE_API", in.Site)
	case old.Fleet != next.Fleet:
		return next, problem.InvalidSite.Errorf("site %s is linked in another fleet than %s; name that fleet with --fleet", in.Site, next.Fleet)
	default:
		next = *old
	}
	caller := api.CallerOf(ctx)
	next.Value.Approves = mayWaiveApproval(&caller)
	id := &next.Value.Identity
	if own := s.r.ID.ClusterID.String(); id.ClusterID != own {
		if s.hasFormat7() {
			next.Value.FirstClusterID = cmp.Or(next.Value.FirstClusterID, id.RestoredFrom, id.ClusterID)
		}
		if !next.Value.RestorePending { // otherwise the hub may never have seen the previous ID
			id.RestoredFrom = id.ClusterID
		}
		id.ClusterID = own
		next.Value.RestorePending = id.RestoredFrom != "" && s.hasFormat7()
	}
	s.r.Control.View(func(c *control.Control) {
		if losses := c.Losses(); len(losses) > 0 {
			id.LostMillis = losses[len(losses)-1].ToMillis
		}
	})
	if in.Advance {
		id.Generation += 1 + s.r.Random()%maxGenerationStep
		next.Value.Offline = false
		next.Value.RestorePending = false // a link advances only after the hub has accepted it
	}
	return next, nil
}

// mayRunLink reports whether the caller may send this cluster's tasks elsewhere, under leases that never expire.
func mayRunLink(ctx context.Context, site string) bool {
	c := api.CallerOf(ctx)
	return ops.Unrestricted(&c) || ops.HasScope(&c, ops.Operate) || slices.Contains(c.Agents, AgentOf(site))
}

func errMayNotRunLink(site string) error {
	return problem.RoleMissing.Errorf("this token may not run the link of site %s", site).
		WithHint("use the site's admin socket, an admin token, or an agent token that was created with --agent %s", AgentOf(site))
}

// mayWaiveApproval reports whether a caller could also add an auto-approval to a fleet's record.
func mayWaiveApproval(c *api.Caller) bool {
	return ops.Unrestricted(c) || c.Fleet == "" && ops.HasScope(c, ops.Operate)
}

// atHub returns the next record of a site, if the request comes from its device.
func (s *Service) atHub(ctx context.Context, old *stored, in *api.LinkConnect) (stored, error) {
	if err := checkRef(ctx, old, &in.LinkRef); err != nil {
		return stored{}, err
	}
	known, id := &old.Value.Identity, in.Identity
	if e := spec.CheckNames("cluster_id", id.ClusterID, id.RestoredFrom, in.FirstClusterID); e != nil || id.ClusterID == "" {
		return stored{}, problem.InvalidSite.Errorf("the identity needs a valid cluster_id")
	}
	if e := cmp.Or(spec.CheckNames("version", in.Version), spec.CheckText("version", in.Version)); e != nil {
		return stored{}, e
	}
	next := *old
	agent, _ := s.directory.Local(AgentOf(old.Name))
	online := agent.State == control.AgentHealthy
	rescued := id.ClusterID == known.ClusterID && id.LostMillis > known.LostMillis
	switch restored := isRestored(&old.Value, id); {
	case restored && (!online || old.Value.Contested):
		next.Value.Former = old.Value.formerAfterRestore()
	case restored && in.Contest: // it takes over only if no link responds
		next.Value.Contested = true
		return next, nil
	case known.ClusterID != "" && !rescued:
		if err := checkIdentity(old, id); err != nil {
			return stored{}, err
		}
	}
	next.Value.Contested = *id == *known && (old.Value.Contested || in.Contest && online)
	s.noteRejoin(&next.Value, id)
	next.Value.Identity = *id
	next.Value.Version = in.Version
	return next, nil
}

// formerAfterRestore returns Former for a restored cluster that takes over.
func (r *record) formerAfterRestore() []string {
	return append([]string{r.Identity.ClusterID}, r.Former[:min(len(r.Former), maxFormer-1)]...)
}

// isRestored reports whether a cluster is new to the hub, and was restored from one that has been the site.
func isRestored(r *record, id *api.SiteIdentity) bool {
	isKnown := func(cluster string) bool {
		return cluster != "" && (cluster == r.Identity.ClusterID || slices.Contains(r.Former, cluster))
	}
	sameSource := id.RestoredFrom != "" && id.RestoredFrom == r.Identity.RestoredFrom
	return !isKnown(id.ClusterID) && (isKnown(id.RestoredFrom) || sameSource)
}

// checkRef returns an error unless a request comes from the link of a record, which may be nil.
func checkRef(ctx context.Context, x *stored, ref *api.LinkRef) error {
	if x == nil || x.Fleet != cmp.Or(ref.FleetID, api.DefaultFleet) || x.Value.AtSite != (ref.Identity == nil) {
		return errNoSite(ref.Site)
	}
	if x.Value.AtSite && !mayRunLink(ctx, x.Name) {
		return errMayNotRunLink(x.Name)
	}
	if token := api.CallerOf(ctx).Token; token != "" && !x.Value.AtSite && token != x.Value.TokenID {
		return problem.SiteInUse.Errorf("the token is not the one in the link file of site %s", x.Name)
	}
	return nil
}

func checkIdentity(x *stored, id *api.SiteIdentity) error {
	switch known := &x.Value.Identity; {
	case id.ClusterID != known.ClusterID:
		return problem.SiteInUse.Errorf("site %s is another device, with the cluster ID %s", x.Name, known.ClusterID).
			WithHint("give each device its own link file; if this device replaces that one, run quorate site replace %s at the hub", x.Name)
	case id.Generation == 0 && known.Generation > 0:
		return problem.SiteInUse.Errorf("the link of site %s was removed on this device, or its data directory is older than the link", x.Name).
			WithHint("at the hub, run quorate site remove %s, or get a new link file with quorate site replace %[1]s", x.Name)
	case id.Generation < known.Generation:
		return problem.SiteInUse.Errorf("a newer link has connected as site %s, from this device or from a copy of its data directory", x.Name).
			WithHint("run one link for each site; if this device is the site, stop the other and run quorate site replace %s at the hub", x.Name)
	}
	return nil
}

// register registers a link's agent, unless its capabilities are unchanged.
func (s *Service) register(ctx context.Context, x *stored) error {
	m := api.Manifest{AgentID: AgentOf(x.Name), FleetID: x.Fleet, Dedicated: true, Description: fmt.Sprintf("The link of site %s", x.Name)}
	for _, c := range append(withVerifiers(x.Value.Outbound), carrierCapability(x.Name)) {
		action, target, _ := strings.Cut(c, ":")
		m.Capabilities = append(m.Capabilities, api.Capability{Action: action, Target: target})
	}
	same := func(has control.CapabilitySpec, want api.Capability) bool {
		return has.Action == want.Action && has.Target == want.Target
	}
	if a, ok := s.directory.Local(m.AgentID); ok && s.fleets.HomeOf(&a).Pool() == x.Fleet && slices.EqualFunc(a.Capabilities, m.Capabilities, same) {
		if !x.Value.AtSite { // a link also connects to its site while it cannot reach the hub
			s.directory.Tracker.Seen(m.AgentID)
		}
		return nil
	}
	_, err := s.directory.Put(ctx, m)
	return err
}

func carrierCapability(site string) string { return api.CarrierAction + ":" + site }

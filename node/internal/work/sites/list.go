package sites

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// listTimeout is how long a list waits for a shard's leader.
const listTimeout = 2 * time.Second

// Link is a link as this cluster sees it. Take holds its outbound capabilities, also at a site.
type Link struct {
	api.Site
	Fleet  string `json:"fleet"`
	AtSite bool   `json:"at_site,omitempty"` // this cluster is the site, not the hub

	// OfflineSince is the last contact of an offline link or, if that is unknown, when its silence was noticed.
	OfflineSince time.Time `json:"offline_since,omitzero"`
	// ReportedOffline is true if this site's link has reported an outage. State changes only once that has lasted, so
	// that a brief one raises no alert.
	ReportedOffline bool `json:"reported_offline,omitempty"`
	// KeyRotations counts the rotations of the hub's cluster key since the site got its token.
	KeyRotations int `json:"key_rotations,omitempty"`
}

// asOwnLink describes a link to its own site.
func (l *Link) asOwnLink(version string) api.Site {
	own := l.Site
	own.Take, own.Send = own.Send, own.Take
	own.Version = version
	unheard := l.State == api.SiteOnline && l.LastContact == nil // the stored state is from before a restart
	if l.ReportedOffline || unheard {
		own.State = api.SiteOffline
	}
	return own
}

// List returns the sites and the cluster's own links that the caller may see.
func (s *Service) List(ctx context.Context) (api.SiteList, error) {
	caller := api.CallerOf(ctx)
	links, missing := s.Links(ctx)
	list := api.SiteList{Sites: []api.Site{}, MissingShards: missing}
	for _, l := range links {
		switch {
		case !caller.Sees(l.Fleet):
		case l.AtSite:
			list.Links = append(list.Links, l.asOwnLink(s.r.Cfg.Version))
		default:
			list.Sites = append(list.Sites, l.Site)
		}
	}
	return list, ctx.Err()
}

// Links returns the links of all fleets, sorted by name, and the shards whose leaders did not respond. Without the
// control shard's leader, the links are those of the local replica.
func (s *Service) Links(ctx context.Context) (links []Link, missing []uint32) {
	if s.r.FormatOf(spec.ControlShard) < ledger.Format6 {
		return nil, nil
	}
	limited, cancel := s.r.WithPeerTimeout(ctx, listTimeout)
	defer cancel()
	links, err := route.QueryLeader(limited, s.r, spec.ControlShard, route.MethodLinkStates, struct{}{}, s.linksHere)
	if err != nil {
		links = s.LocalLinks()
		missing = append(missing, spec.ControlShard)
	}
	if len(links) == 0 {
		return nil, missing
	}
	return links, append(missing, s.addCounts(ctx, links)...)
}

// linksHere runs on the control shard's leader.
func (s *Service) linksHere(ctx context.Context, _ struct{}) ([]Link, error) {
	if err := s.r.Barrier(ctx, spec.ControlShard); err != nil {
		return nil, err
	}
	all, err := s.records.List(api.WithStale(ctx), "") // the barrier has made the replica current
	links := make([]Link, len(all))
	for i := range all {
		links[i] = s.linkOf(&all[i])
		links[i].KeyRotations = s.rotationsSince(all[i].Value.TokenID)
	}
	slices.SortFunc(links, func(a, b Link) int { return strings.Compare(a.Name, b.Name) })
	return links, err
}

// LocalLinks returns the links in the local replica, sorted by name, without their counts. Only the control shard's
// leader knows the last contact of a link that is online.
func (s *Service) LocalLinks() (links []Link) {
	byName := *s.byName.Load()
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		links = append(links, s.linkOf(byName[name]))
	}
	return links
}

func (s *Service) linkOf(x *stored) Link {
	l := Link{Fleet: x.Fleet, AtSite: x.Value.AtSite, ReportedOffline: x.Value.Offline}
	l.Site = api.Site{Name: x.Name, Take: x.Value.Outbound, Send: x.Value.Inbound, ClusterID: x.Value.Identity.ClusterID, AddedAt: x.Value.AddedAt,
		Version: x.Value.Version, Endpoint: x.Value.Endpoint, TokenID: x.Value.TokenID, PendingTokenIDs: x.Value.Pending}
	if f := s.fleets.Of(x.Fleet); f != nil {
		l.Pools = f.Pools
	}
	agent, registered := s.directory.Local(AgentOf(x.Name))
	if registered {
		l.LastContact = spec.TimePtr(s.lastContact(&agent))
	}
	switch {
	case !hasConnected(&x.Value):
		l.State = api.SiteNew
	case !registered: // an administrator has deregistered the agent, and the link has not returned
		l.State = api.SiteOffline
	case agent.State == control.AgentHealthy, agent.State == control.AgentDraining:
		l.State = api.SiteOnline
	case l.LastContact != nil:
		l.State = api.SiteOffline
		l.OfflineSince = *l.LastContact
	default:
		l.State = api.SiteOffline
		l.OfflineSince = spec.TimeOf(agent.UpdatedMillis)
	}
	return l
}

// lastContact ignores what this node remembers of an earlier term as the control shard's leader.
func (s *Service) lastContact(agent *control.Agent) int64 {
	if leader, _ := s.r.Leaders.Of(spec.ControlShard); leader != s.r.ID.RaftID {
		return agent.ContactMillis
	}
	return s.directory.Tracker.LastContact(agent)
}

// hasConnected reports whether the hub has accepted a link. A site raises its generation only after that.
func hasConnected(r *record) bool {
	if r.AtSite {
		return r.Identity.Generation > 0
	}
	return r.Identity.ClusterID != ""
}

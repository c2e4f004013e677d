package sites

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/auth/authn"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/steps"
	"github.com/quorate/quorate/node/internal/work/tasks"
	"github.com/quorate/quorate/node/policy"
)

// Service manages a hub's sites, and serves the requests of links.
type Service struct {
	r           *route.Router
	records     resource.Kind[record]
	fleets      *fleet.Service
	tokens      *authn.Service
	directory   *directory.Directory
	eligibility *eligibility.Service
	tasks       *tasks.Tasks
	agents      *agents.Agents
	steps       *steps.Service

	uploads uploads
	reports reportSignals
	polls   carrierPolls
	stopped sync.Map                           // the latest confirmed time (int64), by site; see cancellations.go
	byName  atomic.Pointer[map[string]*stored] // the local replica's records; never nil
}

// record is the stored state of one link. The resource has the site's name, and belongs to the link's fleet.
type record struct {
	AtSite    bool             `json:"at_site,omitempty"` // this cluster is the site, not the hub
	Outbound  []string         `json:"outbound,omitempty"`
	Inbound   []string         `json:"inbound,omitempty"`
	Identity  api.SiteIdentity `json:"identity"`
	Approves  bool             `json:"approves,omitempty"`  // at the site: an administrator runs the link
	Contested bool             `json:"contested,omitempty"` // at the hub: a second link has presented the generation
	Former    []string         `json:"former,omitempty"`    // at the hub: the cluster IDs that the site had before its restores

	KeyOrigins    []keyOrigin `json:"key_origins,omitempty"` // at the hub; see keys.go
	RetriedMillis int64       `json:"retried_ms,omitempty"`  // when a copy was last retried here

	ReplacedGeneration uint64 `json:"replaced_generation,omitempty"` // at the hub, while it knows no device
	RejoinedMillis     int64  `json:"rejoined_ms,omitempty"`         // at the hub; see [Service.noteRejoin]

	FirstClusterID string `json:"first_cluster_id,omitempty"` // at a restored site; see keys.go

	AlwaysScoped   bool `json:"always_scoped,omitempty"`   // at the site: the link has no copies from before format 7
	RestorePending bool `json:"restore_pending,omitempty"` // at the site: the hub has yet to accept the restored cluster

	TokenID   string    `json:"token_id,omitempty"`
	RequestID string    `json:"request_id,omitempty"`
	AddedAt   time.Time `json:"added_at,omitzero"`

	Pending  []string         `json:"pending,omitempty"`  // at the hub: the IDs of newer, unused tokens, oldest first; see tokens.go
	Endpoint *api.HubEndpoint `json:"endpoint,omitempty"` // at the hub
	Version  string           `json:"version,omitempty"`  // at the hub: the site's release
	Offline  bool             `json:"offline,omitempty"`  // at the site: the link has reported an outage, or has stopped
}

type stored = resource.Item[record]

// New returns the service of r's node.
func New(r *route.Router, store *resource.Store, fleets *fleet.Service, tokens *authn.Service, d *directory.Directory,
	e *eligibility.Service, t *tasks.Tasks, a *agents.Agents, st *steps.Service) *Service {
	s := &Service{r: r, records: resource.NewKind[record](store, "site"), fleets: fleets, tokens: tokens, directory: d, eligibility: e,
		tasks: t, agents: a, steps: st}
	s.byName.Store(&map[string]*stored{})
	s.records.Watch(s.reload)
	route.Handle(r, route.MethodDelegate, s.delegateHere)
	route.Handle(r, route.MethodLinkLeases, s.leasesHere)
	route.Handle(r, route.MethodLinkStates, s.linksHere)
	route.Handle(r, route.MethodLinkCounts, s.CountsHere)
	route.Handle(r, route.MethodLinkUpload, s.uploadHere)
	route.Handle(r, route.MethodLinkKeyHolder, s.keyHolderHere)
	return s
}

func (s *Service) reload(all []stored, err error) {
	if err != nil {
		s.r.Cfg.Logger.Warn("cannot decode a site", "layer", "L2", "error", err)
	}
	byName := make(map[string]*stored, len(all))
	for i := range all {
		byName[all[i].Name] = &all[i]
	}
	s.byName.Store(&byName)
	s.forgetRemovedSites()
}

// local returns a site's record from the local replica, or nil.
func (s *Service) local(name string) *stored { return (*s.byName.Load())[name] }

// current returns a site's record, including every acknowledged write, or nil.
func (s *Service) current(ctx context.Context, name string) (*stored, error) {
	all, err := s.records.List(ctx, "")
	if i := slices.IndexFunc(all, func(x stored) bool { return x.Name == name }); i >= 0 {
		return &all[i], nil
	}
	return nil, err
}

func (s *Service) put(ctx context.Context, x *stored) error {
	_, err := s.records.Put(ctx, resource.Write[record]{Fleet: x.Fleet, Name: x.Name, Expect: x.Revision, Value: x.Value})
	if err == nil {
		s.r.Propagate(ctx)
	}
	return err
}

func errNoSite(name string) error { return problem.SiteNotFound.Errorf("there is no site %.80q", name) }

// AgentOf returns the agent ID of a site's link.
func AgentOf(site string) string { return api.LinkAgentPrefix + site }

// ApprovedAtHub reports whether a task is a copy whose approval was the hub's business, because this site's administrator
// has told the link to take its capability.
func (s *Service) ApprovedAtHub(in *policy.Intent) bool {
	name, byLink := strings.CutPrefix(in.By, api.LinkAgentPrefix)
	if !byLink {
		return false
	}
	x := s.local(name)
	return x != nil && x.Value.Approves && x.Fleet == in.Fleet && covers(x.Value.Inbound, in.Action, in.Target)
}

// IsCarrier reports whether the tasks of a capability are the carriers of a link in their fleet.
func (s *Service) IsCarrier(fleet, action, target string) bool {
	if action != api.CarrierAction {
		return false
	}
	x := s.local(target)
	return x != nil && x.Fleet == fleet
}

// covers reports whether one of a link's patterns includes a capability.
func covers(patterns []string, action, target string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return pattern.Grants(p, action, target) })
}

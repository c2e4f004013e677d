package remote

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/credential"
	"github.com/quorate/quorate/node/internal/egress/webhook"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	Class = "agent/" // prefix of a remote agent's destination name

	defaultMaxTasks = 8    // default max_concurrent_tasks
	highestMaxTasks = 1000 // highest max_concurrent_tasks

	// Backoff for a remote agent whose settings or token cannot be used.
	firstPause   = time.Second
	longestPause = 5 * time.Minute
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Agents"}

var _ = ops.Declare(Ops, "add_remote_agent", "POST /v1/agents/remote", "Register or update a remote agent that receives tasks over A2A 1.0.",
	ops.Operate, ops.InFleet("FleetID"), (*Service).Add)

// Service manages remote agents and runs their workers.
type Service struct {
	router       *route.Router
	fleets       *fleet.Service
	destinations *webhook.Service
	cluster      Cluster
}

// New returns the remote agent service of r's node. The caller must have destinations run Supervise for Class.
func New(r *route.Router, fleets *fleet.Service, destinations *webhook.Service, cluster Cluster) *Service {
	return &Service{router: r, fleets: fleets, destinations: destinations, cluster: cluster}
}

// record is the stored description of a remote agent.
type record struct {
	Remote
	Fleet string `json:"fleet,omitempty"`
	About string `json:"about,omitempty"`

	Dedicated    bool `json:"dedicated,omitempty"`
	FleetManaged bool `json:"fleet_managed,omitempty"` // an administrator of the fleet chose the address
}

func (x *record) manifest(id string) (api.Manifest, error) {
	m := api.Manifest{AgentID: id, FleetID: x.Fleet, Dedicated: x.Dedicated, Description: x.About, Endpoint: x.Card, MaxTasks: x.Max}
	for _, can := range x.Can {
		action, target, err := api.SplitCapability(can)
		if err != nil {
			return m, problem.BadAgentCard.Errorf("%.80q is not action:target", can)
		}
		m.Capabilities = append(m.Capabilities, api.Capability{Action: action, Target: target})
	}
	if len(m.Capabilities) == 0 {
		return m, problem.BadAgentCard.Errorf("the agent card lists no skills: specify the agent's capabilities")
	}
	return m, nil
}

// Add registers or updates a remote agent.
func (s *Service) Add(ctx context.Context, in api.NewRemoteAgent) (none api.RemoteAgent, err error) {
	x, err := s.discover(ctx, in)
	if err != nil {
		return none, err
	}
	if in.AgentID == "" {
		u, err := url.Parse(in.URL)
		if err != nil {
			return none, problem.BadAgentCard.Errorf("the agent's URL is invalid")
		}
		in.AgentID = u.Host
	}
	if err := s.checkReplace(ctx, in.AgentID); err != nil {
		return none, err
	}
	m, err := x.manifest(in.AgentID)
	if err != nil {
		return none, err
	}
	if _, err := s.cluster.Register(ctx, m); err != nil { // report an invalid manifest now
		return none, err
	}
	if in.AgentID == "" || len(in.AgentID) > spec.MaxNameBytes {
		return none, problem.InvalidWebhook.Errorf("the agent ID has %d bytes; must be 1 to %d", len(in.AgentID), spec.MaxNameBytes)
	}
	if err := s.router.Upgraded(ctx, "remote agents"); err != nil {
		return none, err
	}
	encrypted, err := s.destinations.PutDestination(ops.As(ctx, in.By), Class, in.AgentID, x.Fleet, in.Token, x)
	if err != nil {
		return none, err
	}
	return api.RemoteAgent{AgentID: in.AgentID, URL: x.URL, Can: x.Can, Sealed: encrypted}, nil
}

// discover reads the agent's card and applies the request's overrides to it.
func (s *Service) discover(ctx context.Context, in api.NewRemoteAgent) (x record, err error) {
	if err := fleet.CheckClusterPaused(ctx, s.router); err != nil {
		return x, err
	}
	x.FleetManaged = api.CallerOf(ctx).Fleet != ""
	x.Dedicated = in.Dedicated || x.FleetManaged || s.fleets.IsClosed(in.FleetID)
	client, err := s.destinations.ClientFor(in.URL, x.FleetManaged)
	if err != nil {
		return x, err
	}
	if in.MaxTasks < 0 || in.MaxTasks > highestMaxTasks {
		return x, problem.BadAgentCard.Errorf("max_concurrent_tasks is %d; use 1 to %d", in.MaxTasks, highestMaxTasks)
	}
	if in.Header != "" {
		if in.Header, err = credential.Header(in.Header); err != nil {
			return x, err
		}
	}
	if x.Remote, x.About, err = readCard(ctx, client, s.router.ID.ClusterID, in.URL, in.Header, in.Token); err != nil {
		return x, err
	}
	if x.Header != "" {
		if x.Header, err = credential.Header(x.Header); err != nil { // may come from the agent card
			return x, err
		}
	}
	if len(in.Can) > 0 {
		x.Can = in.Can
	}
	x.Fleet, x.About, x.Max = in.FleetID, text.Header(x.About, 256), cmp.Or(in.MaxTasks, defaultMaxTasks)
	return x, nil
}

// Remove deletes a remote agent. It does nothing if id is not a remote agent.
func (s *Service) Remove(ctx context.Context, id string) error {
	if err := s.checkReplace(ctx, id); err != nil {
		return err
	}
	return s.destinations.RemoveDestination(ctx, Class+id)
}

// Supervise leases tasks on behalf of a remote agent until ctx ends.
func (s *Service) Supervise(ctx context.Context, d *control.Outlet) {
	id := strings.TrimPrefix(d.Name, Class)
	for pause := firstPause; ctx.Err() == nil; pause = min(2*pause, longestPause) {
		if err := s.work(ctx, id, d); ctx.Err() == nil {
			s.router.Cfg.Logger.Warn("remote agent is paused", "layer", "L2", "agent", id, "error", err)
			route.Sleep(ctx, pause)
		}
	}
}

func (s *Service) work(ctx context.Context, id string, d *control.Outlet) error {
	x, client, err := s.open(id, d)
	if err != nil {
		return err
	}
	m, err := x.manifest(id)
	if err != nil {
		return err
	}
	w := Worker{Cluster: s.cluster, Logger: s.router.Cfg.Logger, Manifest: m, Client: client}
	w.Lookup = func(other string) (*Client, error) { return s.lookup(x, other) }
	if x.FleetManaged {
		w.Cluster = confined{s.cluster, s.fleets, x.Fleet}
	}
	w.Run(s.router.Ctx, ctx)
	return nil
}

// lookup returns the client of a remote agent, or nil if id is not a remote agent. A fleet-managed
// agent finds only the agents of its fleet, because the ID comes from a checkpoint that the fleet can write.
func (s *Service) lookup(from *record, id string) (client *Client, err error) {
	if d := s.destinations.Destination(Class + id); d != nil && (!from.FleetManaged || d.Fleet == from.Fleet) {
		_, client, err = s.open(id, d)
	}
	return client, err
}

// open decodes a stored remote agent and creates its client.
func (s *Service) open(id string, d *control.Outlet) (*record, *Client, error) {
	x := new(record)
	if err := json.Unmarshal(d.About, x); err != nil {
		return nil, nil, err
	}
	token, err := s.destinations.Secret(d)
	if err != nil {
		return nil, nil, err
	}
	client, err := s.destinations.ClientFor(x.URL, x.FleetManaged)
	if err != nil {
		return nil, nil, err
	}
	return x, NewClient(id, &x.Remote, client, token), nil
}

package remote

import (
	"context"
	"encoding/json"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/problem"
)

// checkReplace returns an error if the caller has a fleet, and id is a remote agent that the
// fleet's administrators do not manage.
func (s *Service) checkReplace(ctx context.Context, id string) error {
	mine := api.CallerOf(ctx).Fleet
	if mine == "" {
		return nil
	}
	if err := s.router.AwaitControl(ctx); err != nil {
		return err
	}
	var x record
	switch d := s.destinations.Destination(Class + id); {
	case d == nil:
		return nil
	case json.Unmarshal(d.About, &x) != nil || x.Fleet != mine:
		return problem.AgentOfOtherFleet(id)
	}
	return s.router.MayChange(ctx, control.ObjectIn(control.TableOutlets, Class+id))
}

// confined is the cluster as seen by the worker of a fleet-managed agent. If the agent's ID is
// registered again outside the fleet, the worker neither takes it back nor receives its tasks.
type confined struct {
	Cluster
	fleets *fleet.Service
	fleet  string
}

func (c confined) Register(ctx context.Context, m api.Manifest) (api.Agent, error) {
	return c.Cluster.Register(api.WithCaller(ctx, api.Caller{Fleet: c.fleet}), m)
}

func (c confined) Lease(ctx context.Context, r api.LeaseRequest) (api.Leases, error) {
	if c.fleets.LocalHome(r.AgentID).Pool() == c.fleet {
		got, err := c.Cluster.Lease(ctx, r)
		if err != nil || c.fleets.LocalHome(r.AgentID).Pool() == c.fleet {
			return got, err
		}
	}
	return api.Leases{}, problem.AgentOfOtherFleet(r.AgentID)
}

package fleet

import (
	"cmp"
	"context"
	"encoding/json"
	"unsafe"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

// cachedHome is the home decoded from one version of an agent's manifest.
type cachedHome struct {
	manifest *byte // stored manifests are immutable, so the address identifies the version
	home     ops.Home
}

// HomeOf returns the home in an agent's stored manifest.
func (s *Service) HomeOf(a *control.Agent) ops.Home {
	version := unsafe.SliceData(a.Manifest)
	if x, ok := s.homes.Load(a.ID); ok && x.(*cachedHome).manifest == version {
		return x.(*cachedHome).home
	}
	var m struct {
		FleetID   string `json:"fleet_id"`
		Dedicated bool   `json:"dedicated"`
	}
	_ = json.Unmarshal(a.Manifest, &m) // only manifests of older releases, which have no dedicated agents, can be invalid
	home := ops.Home{Fleet: cmp.Or(m.FleetID, api.DefaultFleet), Dedicated: m.Dedicated}
	s.homes.Store(a.ID, &cachedHome{version, home})
	return home
}

// LocalHome returns an agent's home from the local replica. It returns the zero value if the agent
// is not registered there.
func (s *Service) LocalHome(agent string) (home ops.Home) {
	s.r.Control.View(func(c *control.Control) {
		if a, ok := c.Agent(agent); ok {
			home = s.HomeOf(&a)
		}
	})
	return home
}

// PoolOf returns the fleet that an agent is dedicated to in the local replica, or "".
func (s *Service) PoolOf(agent string) string { return s.LocalHome(agent).Pool() }

// Home is like LocalHome, but lets the replica catch up before it reports that an agent is not registered.
func (s *Service) Home(ctx context.Context, agent string) (ops.Home, error) {
	if home := s.LocalHome(agent); home.Fleet != "" {
		return home, nil
	}
	return s.CurrentHome(ctx, agent)
}

// CurrentHome is like LocalHome, but reflects every acknowledged registration.
func (s *Service) CurrentHome(ctx context.Context, agent string) (ops.Home, error) {
	err := s.r.AwaitControl(ctx)
	return s.LocalHome(agent), err
}

// LastHome returns the home that was last read for an agent, even if it has just deregistered.
func (s *Service) LastHome(agent string) (home ops.Home) {
	if x, ok := s.homes.Load(agent); ok {
		home = x.(*cachedHome).home
	}
	return home
}

// Forget drops the cached home of a deregistered agent.
func (s *Service) Forget(agent string) { s.homes.Delete(agent) }

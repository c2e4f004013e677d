package directory

import (
	"cmp"
	"encoding/json"
	"slices"
	"sync"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
)

// Limits that keep an overview small enough for a model's context.
const (
	overviewFleets       = 20
	overviewCapabilities = 20   // per fleet
	overviewFresh        = 5000 // cache lifetime in ms; reading 10,000 manifests takes about 50 ms
)

// overview caches the latest overview.
type overview struct {
	sync.Mutex
	at   int64 // when the overview was built, in ms; 0 if never
	made api.Overview
}

// Overview returns the fleets and their agents' capabilities from the local replica. It lists only the
// fleets that the caller may see.
func (n *Directory) Overview(caller api.Caller) api.Overview {
	n.overview.Lock()
	defer n.overview.Unlock()
	o := &n.overview
	if now := n.NowMillis(); o.at == 0 || now-o.at > overviewFresh {
		o.made, o.at = api.Overview{Nodes: n.APIAddrs()}, now
		var stored []control.Agent
		n.Control.View(func(c *control.Control) { stored, o.made.Cluster = c.Agents(), c.Cluster().Name })
		o.made.Fleets = fleetsOf(stored)
	}
	all := o.made
	if caller.Confined() {
		all.Fleets = slices.DeleteFunc(slices.Clone(all.Fleets), func(f api.FleetOverview) bool { return !caller.Sees(f.FleetID) })
	}
	all.More = max(len(all.Fleets)-overviewFleets, 0)
	all.Fleets = all.Fleets[:len(all.Fleets)-all.More]
	return all
}

func fleetsOf(stored []control.Agent) []api.FleetOverview {
	type count struct {
		agents int
		can    map[string]int
	}
	fleets := map[string]*count{}
	for i := range stored {
		a := &stored[i]
		var m struct {
			FleetID string `json:"fleet_id"`
		}
		if a.State != control.AgentHealthy || json.Unmarshal(a.Manifest, &m) != nil {
			continue
		}
		f := fleets[cmp.Or(m.FleetID, api.DefaultFleet)]
		if f == nil {
			f = &count{can: map[string]int{}}
			fleets[cmp.Or(m.FleetID, api.DefaultFleet)] = f
		}
		f.agents++
		for _, c := range a.Capabilities {
			f.can[c.Action+":"+c.Target]++
		}
	}
	out := []api.FleetOverview{}
	for id, f := range fleets {
		x := api.FleetOverview{FleetID: id, Agents: f.agents}
		for c := range f.can {
			x.Capabilities = append(x.Capabilities, c)
		}
		slices.SortFunc(x.Capabilities, func(a, b string) int { return cmp.Or(cmp.Compare(f.can[b], f.can[a]), cmp.Compare(a, b)) })
		x.More = max(len(x.Capabilities)-overviewCapabilities, 0)
		x.Capabilities = x.Capabilities[:len(x.Capabilities)-x.More]
		out = append(out, x)
	}
	slices.SortFunc(out, func(a, b api.FleetOverview) int {
		return cmp.Or(cmp.Compare(b.Agents, a.Agents), cmp.Compare(a.FleetID, b.FleetID))
	})
	return out
}

//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A request that times out during a stall commits later, after its repetition has read the fleet's record.
func TestChangesOfAFleetOutlastAStalledLog(t *testing.T) {
	cases := map[string]func(*tenant) error{
		"purge":   func(w *tenant) error { return nodetest.Err(w.Admin.PurgeFleet(w.t.Context(), w.fleet)) },
		"disable": func(w *tenant) error { return nodetest.Err(w.Admin.DisableFleet(w.t.Context(), w.fleet)) },
		"close": func(w *tenant) error {
			return nodetest.Err(w.Admin.CloseFleet(w.t.Context(), api.CloseFleet{FleetID: w.fleet}))
		},
	}
	for name, change := range cases {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{DiskFaults: true}, func(t *testing.T, c *nodetest.Cluster) {
				w := &tenant{team: &team{Cluster: c, t: t}, fleet: "shop"}
				w.ok(c.Admin.PutFleet(t.Context(), api.Fleet{FleetID: w.fleet}))
				for _, n := range c.Nodes {
					n.StallLog(13 * time.Second)
				}
				w.ok(nil, change(w))
			})
		})
	}
}

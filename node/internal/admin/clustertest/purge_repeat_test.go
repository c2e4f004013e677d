//go:build integration

package clustertest_test

import (
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A client repeats a slow purge while its first request still runs. The request that loses must find no fleet.
func TestOverlappingPurgesReportNoConflict(t *testing.T) {
	const latency = time.Millisecond
	nodetest.Run(t, nodetest.Options{Shards: 1, Latency: latency}, func(t *testing.T, c *nodetest.Cluster) {
		for delay := time.Duration(0); delay < 60*latency; delay += latency {
			must(t, nodetest.Err(c.Admin.PutFleet(t.Context(), api.Fleet{FleetID: "gone"})))
			var both sync.WaitGroup
			for n, wait := range map[*nodetest.Node]time.Duration{c.Follower(0): 0, c.Leader(0): delay} {
				both.Go(func() {
					time.Sleep(wait) // in virtual time, to hit each moment of the other request
					status, body := n.Fetch("POST", "/v1/fleets/gone/purge", c.AdminToken, "{}")
					if status != http.StatusOK && status != http.StatusNotFound {
						t.Errorf("after a delay of %v: %d %s", delay, status, body)
					}
				})
			}
			both.Wait()
		}
	})
}

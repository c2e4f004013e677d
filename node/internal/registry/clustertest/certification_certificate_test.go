//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// Certificate requirements survive a restart.
func TestCertificateRequirementsSurviveRestart(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		if _, err := c.Nodes[0].SetFleetCertification(t.Context(), api.FleetCertification{FleetID: "prod", Demands: []api.TierDemand{{Capability: "ship:*", Tier: api.TierReady}}, By: "ann"}); err != nil {
			t.Fatal(err)
		}
		c.RestartAll()
		c.Nodes[0].MustRegister("ada", "ship:*")
		id := c.Nodes[0].MustSubmit(api.TaskSpec{FleetID: "prod", Action: "ship", Target: "shop"})
		c.Eventually("the requirement to apply", func() error {
			if why, err := c.Nodes[0].Why(t.Context(), id); err != nil || !strings.Contains(why.Summary, "has the certificate ready") {
				return fmt.Errorf("%+v, %v", why, err)
			}
			return nil
		})
	})
}

// A fleet's restriction to one agent expires by itself.
func TestFleetRestrictionExpires(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].MustRegister("bob", "ship:*")
		in := api.FleetCertification{FleetID: "trial", OnlyAgent: "ada", Seconds: 1, By: "ann"}
		if _, err := c.Nodes[0].SetFleetCertification(t.Context(), in); err != nil {
			t.Fatal(err)
		}
		id := c.Nodes[0].MustSubmit(api.TaskSpec{FleetID: "trial", Action: "ship", Target: "shop"})
		if l := c.Nodes[0].MustLease("bob"); l.TaskID != id {
			t.Errorf("%+v", l)
		}
		if is, err := c.Nodes[0].FleetCertification(t.Context(), "trial"); err != nil || is.OnlyAgent != "" {
			t.Errorf("%+v, %v", is, err)
		}
	})
}

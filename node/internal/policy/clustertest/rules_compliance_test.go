//go:build integration

package clustertest_test

import (
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// governedFleet is a cluster whose fleet eu is bound to the example pack.
type governedFleet struct{ *nodetest.Cluster }

func (c *governedFleet) verdict(n *nodetest.Node, fleet, verb, input string, change func(*api.TaskSpec)) api.SubmitVerdict {
	c.T().Helper()
	action, target, _ := strings.Cut(verb, ":")
	spec := api.TaskSpec{FleetID: fleet, Action: action, Target: target, Input: []byte(input), Compliance: []byte(`{"data_classification":"personal"}`)}
	if change != nil {
		change(&spec)
	}
	v, err := n.Submit(c.T().Context(), []api.TaskSpec{spec}, "bob")
	if err != nil {
		c.T().Fatal(err)
	}
	return v[0]
}

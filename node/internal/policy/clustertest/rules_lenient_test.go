//go:build integration

package clustertest_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// The first version of a built-in pack still accepts a task without a data class, and doctor says so.
func TestPackWithoutDataClasses(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, n := t.Context(), c.Nodes[0]
		for name, lenient := range map[string]bool{"gdpr-basics@1.0.0": true, "gdpr-basics": false} {
			text, _ := node.ExamplePackNamed(name)
			p, err := n.PutPack(ctx, api.PackText{Text: string(text)})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := n.BindFleet(ctx, api.FleetPacks{FleetID: "eu", Packs: []string{p.Name}}); err != nil {
				t.Fatal(err)
			}
			v, err := n.Submit(ctx, []api.TaskSpec{{FleetID: "eu", Action: "export", Target: "crm"}}, "bob")
			if err != nil || (v[0].Error == nil) != lenient || !lenient && !strings.Contains(v[0].Error.Detail, "the task has no data class") {
				t.Errorf("%s: %+v, %v", name, v, err)
			}
			d, err := n.Doctor(ctx)
			if warns := slices.ContainsFunc(d.Checks, func(x api.DoctorCheck) bool { return x.Name == "lenient rule packs" }); err != nil || warns != lenient {
				t.Errorf("%s: doctor reports %+v, %v", name, d.Checks, err)
			}
		}
	})
}

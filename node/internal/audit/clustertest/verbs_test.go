//go:build integration

package clustertest_test

import (
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestSearchRefusesUnknownVerbsAndTakesPatterns(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		for _, target := range []string{"web-1", "web-2", "db"} {
			c.Submit(api.TaskSpec{Action: "deploy", Target: target})
		}
		c.Submit(api.TaskSpec{Action: "build", Target: "db"})
		for f, want := range map[api.AuditFilter]int{
			{Action: "deploy", Target: "*"}: 3, {Action: "*", Target: "db"}: 2, {Action: "deploy", Target: "web-*"}: 2,
			{Verb: "*", Action: "build"}: 1, {Verb: "erase"}: 0,
		} {
			f.Shard = -1
			page, err := c.Admin.Audit(t.Context(), f)
			c.ExpectCode("", err)
			exported := 0
			c.ExpectCode("", c.Admin.Export(t.Context(), f, func(api.Record) error {
				exported++
				return nil
			}))
			if len(page.Records) != want || exported != want {
				t.Errorf("%+v: %d records listed and %d exported, want %d", f, len(page.Records), exported, want)
			}
		}
		unknown := api.AuditFilter{Verb: "deploy", Shard: -1}
		c.ExpectCode("bad_parameter", nodetest.Err(c.Admin.Audit(t.Context(), unknown)))
		c.ExpectCode("bad_parameter", c.Admin.Export(t.Context(), unknown, func(api.Record) error { return nil }))
	})
}

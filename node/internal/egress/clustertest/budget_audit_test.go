//go:build integration

package clustertest_test

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestAuditLogNamesABudgetsCredential(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		for _, credential := range []string{"crm", "models"} {
			c.ExpectCode("", nodetest.Err(c.Admin.PutBudget(t.Context(), api.Budget{Name: "rate", Credential: credential, Calls: 1})))
		}
		page, err := c.Admin.Audit(t.Context(), api.AuditFilter{Shard: -1, Limit: api.MaxPage})
		var got []string
		for _, r := range page.Records {
			if r.Object == "budget/rate" && r.Old != "" {
				got = r.Changes()
			}
		}
		if want := []string{`credential_name: "crm" → "models"`}; err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q and %v, want %q", got, err, want)
		}
	})
}

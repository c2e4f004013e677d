//go:build integration

package clustertest_test

import (
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestViewerReadsBuiltInPricesOnly(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		negotiated := newCredential("openai", "")
		negotiated.Prices = []string{"*=9/9"}
		c.ExpectCode("", nodetest.Err(c.Admin.PutCredential(t.Context(), negotiated)))
		viewer := c.ClientIn("web", "ann", api.RoleViewer)
		if p, err := viewer.BuiltInPrice(t.Context(), "openai/gpt-5-2025-08-07"); err != nil || p.Source != api.PriceFromBuiltIn || p.Rates[0].Input != 1.25 {
			t.Errorf("%+v, %v", p, err)
		}
		if p, err := viewer.BuiltInPrice(t.Context(), "my-model"); err != nil || p.Source != api.PriceFromFallback || p.Warning == "" {
			t.Errorf("%+v, %v", p, err)
		}
	})
}

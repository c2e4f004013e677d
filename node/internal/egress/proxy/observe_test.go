package proxy

import (
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/node/internal/egress/metering"
)

func TestUsageLabelsAreBounded(t *testing.T) {
	r := prometheus.NewRegistry()
	m := newUsageMetrics(r)
	for i := range 2000 {
		m.add(usageLabels{"f", fmt.Sprint("c", i/100), fmt.Sprint("m", i)}, &metering.Charge{Nano: 1e9})
	}
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	sum := 0.0
	for _, f := range families {
		if f.GetName() == "quorate_l2_proxy_cost_total" && len(f.Metric) <= maxLabelSets {
			for _, x := range f.Metric {
				sum += x.GetCounter().GetValue()
			}
		}
	}
	if sum != 2000 || m.byCredential["c0"] > maxLabelsOfOne+1 {
		t.Errorf("a cost of %g in %d series, %d of one credential", sum, len(m.series), m.byCredential["c0"])
	}
}

package meter

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/quorate/quorate/node/api"
)

// Visible returns the metrics of all that a caller may see. A caller that cannot access every fleet gets no series of
// the hidden fleets, and none by capability, which mix all fleets.
func Visible(all prometheus.Gatherer, c api.Caller) prometheus.Gatherer {
	if !c.Confined() {
		return all
	}
	hidden := func(m *dto.Metric) bool {
		return slices.ContainsFunc(m.GetLabel(), func(l *dto.LabelPair) bool {
			return l.GetName() == "capability" || l.GetName() == "fleet" && (l.GetValue() == Other || !c.Sees(l.GetValue()))
		})
	}
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		families, err := all.Gather()
		return slices.DeleteFunc(families, func(f *dto.MetricFamily) bool {
			f.Metric = slices.DeleteFunc(f.Metric, hidden)
			return len(f.Metric) == 0
		}), err
	})
}

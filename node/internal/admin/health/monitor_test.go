package health

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/meter"
)

func TestCheckSeriesAreBoundedAndOutlastElections(t *testing.T) {
	var results []result
	for i := range meter.MaxFleets + 5 {
		results = append(results, result{api.DoctorCheck{Status: "warn", FleetID: fmt.Sprint(i)}, "in doubt", 1})
	}
	series := seriesOf(results, nil)
	if rest := series[checkLabels{check: "in doubt"}].tasks; len(series) != meter.MaxFleets+1 || rest != 5 {
		t.Errorf("%d series and %d tasks without a fleet, want %d and 5", len(series), rest, meter.MaxFleets+1)
	}
	for check, want := range map[string]int{checkCounts: 1, checkDoctor: 1, "clock": 0} {
		if got := seriesOf([]result{{check: check}}, series)[checkLabels{"in doubt", "0"}].tasks; got != want {
			t.Errorf("after a run with only the result %q, %d tasks remain, want %d", check, got, want)
		}
	}
}

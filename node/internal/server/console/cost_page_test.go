package console

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

func TestCostChart(t *testing.T) {
	daily := api.CostList{Total: api.Cost{Money: 5}, Costs: []api.Cost{{Day: "2026-03-01", Money: 4, Estimated: api.CostPart{Money: 1}}, {Day: "2026-02-20", Money: 1}}}
	c := chartOf(&daily, time.Date(2026, 3, 1, 23, 0, 0, 0, time.UTC), 10)
	got := c.First + " to " + c.Last
	for _, b := range c.Bars {
		got += fmt.Sprintf("; %s at %.0f, %.0f + %.0f high", b.Says, b.X, b.ReportedH(), b.Estimated)
	}
	if want := "20 Feb to 1 Mar; 1 Mar: 4.00 at 91, 75 + 25 high; 20 Feb: 1.00 at 1, 25 + 0 high"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

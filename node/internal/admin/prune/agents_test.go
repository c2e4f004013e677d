package prune

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger"
)

func TestSurplusAgents(t *testing.T) {
	absent := func(count int) (list []ledger.Agent) {
		for i := range count {
			list = append(list, ledger.Agent{ID: fmt.Sprint(count - i), UpdatedMillis: int64(count - i)})
		}
		return list
	}
	hour := minAbsence.Milliseconds()
	for _, x := range []struct {
		count int
		now   int64
		want  string
	}{{maxAbsentAgents, 9 * hour, ""}, {maxAbsentAgents + 3, 9 * hour, "123"}, {maxAbsentAgents + 3, hour + 2, "12"}} {
		got := ""
		for _, a := range surplusAgents(absent(x.count), x.now) {
			got += a.ID
		}
		if got != x.want {
			t.Errorf("%+v: %q", x, got)
		}
	}
}

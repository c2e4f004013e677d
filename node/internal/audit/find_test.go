package audit

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

func TestSlowNodeCutsNoHistoryShort(t *testing.T) {
	n := &Audit{Router: &route.Router{Cfg: &route.Settings{Now: time.Now}}}
	for f, want := range map[*api.AuditFilter]bool{{TaskID: "t"}: false, {AgentID: "a"}: true} {
		overdue := finder{n: n, f: f, looked: true}
		if got := overdue.late(); got != want {
			t.Errorf("%+v: the page ends after its time budget: %v, want %v", *f, got, want)
		}
	}
}

package telemetry

import (
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
)

func TestSpanOfARollbackHasTheStatusOfItsCause(t *testing.T) {
	const sampled = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	for cause, want := range map[ledger.State]int{0: statusOK, ledger.StateFailed: statusError, ledger.StateCancelled: 0} {
		task := tracedTask{id: ledger.NewTaskID(1, 1, 1), parent: sampled, created: time.Unix(1, 0), undoCause: cause}
		spans := spansOf(&spec.Sampler{}, &api.Record{From: "rolling_back", To: "rolled_back"}, task)
		if len(spans) != 1 || spans[0].Status.Code != want {
			t.Errorf("cause %v: got %+v, want one span with status %d", cause, spans, want)
		}
	}
}

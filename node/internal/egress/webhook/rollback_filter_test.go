package webhook

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestStateFilterSeesTheCauseOfARollback(t *testing.T) {
	for verb, cause := range map[string]string{"fail": "failed", "expire": "failed", "timeout": "timed_out", "cancel": "cancelled", "rollback": ""} {
		for _, state := range []string{"failed", "timed_out", "cancelled", "rolling_back"} {
			h := webhook{States: []string{state}}
			got := h.wants("", &api.Record{Verb: verb, From: "ready", To: "rolling_back"})
			if want := state == cause || state == "rolling_back"; got != want {
				t.Errorf("%s with the filter %s: sent is %v, want %v", verb, state, got, want)
			}
		}
	}
}

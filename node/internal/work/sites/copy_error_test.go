package sites

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestCopyTellsWhetherItHasAnError(t *testing.T) {
	const stored = "the child task is cancelled"
	erased := &api.Task{State: "cancelled"}
	erased.Erased = true
	for name, c := range map[string]struct {
		stepError string
		copied    *api.Task
		want      bool
	}{
		"reworded":            {"it was called off", &api.Task{State: "cancelled"}, false},
		"reason":              {"too late", &api.Task{State: "cancelled", LastError: "too late"}, true},
		"reason, erased":      {"too late", erased, true},
		"reason, evicted":     {"too late", &api.Task{State: "cancelled", Evicted: true}, true},
		"reason, retried":     {"too late", &api.Task{State: "ready"}, true},
		"reason, deleted":     {"too late", nil, true},
		"no reason, deleted":  {stored, nil, false},
		"error after its end": {stored, &api.Task{State: "cancelled", LastError: "a late report"}, false},
	} {
		if got := hasOwnError(&api.Step{Error: c.stepError, ErrorCode: "cancelled"}, c.copied); got != c.want {
			t.Errorf("%s: has its own error: %t, want %t", name, got, c.want)
		}
	}
}

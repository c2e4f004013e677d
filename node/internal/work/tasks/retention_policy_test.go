package tasks

import (
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
)

func TestDeadLettersOutliveOnlyTheDefaultRetention(t *testing.T) {
	const day = int64(24 * time.Hour / time.Millisecond)
	daily := ledger.Retention{TaskMillis: day}
	setting := func(fleet string) map[string]ledger.Retention {
		return map[string]ledger.Retention{fleet: {Fleet: fleet, TaskMillis: day}}
	}
	for name, tc := range map[string]struct {
		policy retentionPolicy
		want   int64
	}{
		"default":            {retentionPolicy{preset: true, rest: daily}, 14 * day},
		"longer default":     {retentionPolicy{preset: true, rest: ledger.Retention{TaskMillis: 30 * day}}, 30 * day},
		"forever":            {retentionPolicy{preset: true}, 0},
		"set on the node":    {retentionPolicy{rest: daily}, day},
		"set for the fleet":  {retentionPolicy{preset: true, rest: daily, fleets: setting("pay")}, day},
		"set for another":    {retentionPolicy{preset: true, rest: daily, fleets: setting("web")}, 14 * day},
		"set for all fleets": {retentionPolicy{preset: true, rest: ledger.Retention{Fleet: ledger.EveryFleet, TaskMillis: day}}, day},
		"pruning":            {retentionPolicy{preset: true, rest: daily, pruning: &pruning{ageMillis: 5}}, 5},
	} {
		tc.policy.clockJumps = func(int64) int64 { return 0 }
		if got := tc.policy.keep(&ledger.Task{State: ledger.StateFailed, Spec: ledger.Spec{Fleet: "pay"}}); got != tc.want {
			t.Errorf("%s: kept for %d ms, want %d", name, got, tc.want)
		}
	}
}

package tasks

import (
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
)

func TestOnlyAStatedPeriodShortensThatOfDeadLetters(t *testing.T) {
	const hour, day = 3_600_000, 86_400_000
	const unstated = control.DeadLettersUnstated
	setting := func(fleet string, tasks, deadLetters int64) ledger.Retention {
		return ledger.Retention{Fleet: fleet, TaskMillis: tasks, DeadLetterMillis: deadLetters}
	}
	node := ledger.Retention{TaskMillis: day}
	for name, tc := range map[string]struct {
		above, own ledger.Retention
		want       int64
	}{
		"short task period":        {node, setting("pay", hour, unstated), 14 * day},
		"long task period":         {node, setting("pay", 30*day, unstated), 30 * day},
		"tasks forever":            {node, setting("pay", 0, unstated), 0},
		"stated":                   {node, setting("pay", day, hour), hour},
		"forever":                  {node, setting("pay", day, control.DeadLettersForever), 0},
		"below an unstated period": {setting("*", hour, unstated), setting("pay", hour, unstated), 14 * day},
		"below a stated period":    {setting("*", hour, 30*day), setting("pay", hour, unstated), 30 * day},
		"below an earlier setting": {setting("*", day, control.DeadLettersLikeTasks), setting("pay", hour, unstated), day},
		"below tasks forever":      {setting("*", 0, unstated), setting("pay", hour, unstated), 14 * day},
	} {
		p := retentionPolicy{preset: true, nodeMillis: day, rest: tc.above, fleets: map[string]ledger.Retention{"pay": tc.own},
			clockJumps: func(int64) int64 { return 0 }}
		if got := p.keep(&ledger.Task{State: ledger.StateFailed, Spec: ledger.Spec{Fleet: "pay"}}); got != tc.want {
			t.Errorf("%s: kept for %d ms, want %d", name, got, tc.want)
		}
	}
}

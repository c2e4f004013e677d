//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// A node that restarts between a refusal and the SDK's release no longer knows the limit, so no raise can wake the task.
func TestRaisedBudgetWakesATaskWhoseRefusalWasForgotten(t *testing.T) {
	for name, x := range map[string]struct {
		forgotten, limited bool
		delay, want        time.Duration
	}{
		"forgotten":                {forgotten: true, limited: true, delay: time.Hour, want: 30 * time.Second},
		"forgotten, a short delay": {forgotten: true, limited: true, delay: 10 * time.Second, want: 10 * time.Second},
		"forgotten, only the text": {forgotten: true, delay: time.Hour, want: time.Hour},
		"known":                    {limited: true, delay: time.Hour, want: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			runCRM(t, newEra, func(t *testing.T, m *crm) {
				m.ok(m.Admin.PutBudget(t.Context(), api.Budget{Name: "plan", Calls: 1}))
				m.Advance(time.Until(time.Now().Truncate(time.Minute).Add(61 * time.Second))) // the budget resets each minute
				held := m.hold(0, "public")
				m.expectWaitHeader(held.TaskID, rawCall("search"), "")
				m.expectWaitHeader(held.TaskID, rawCall("search"), "limit")
				if x.forgotten {
					m.RestartAll()
				}
				m.Settle("b1", held, api.Settlement{Verdict: api.VerdictRelease, Error: "a limit has refused a tool call",
					RetryAfterSeconds: x.delay.Seconds(), Limited: x.limited})
				expectAfter := func(d time.Duration, want string) {
					t.Helper()
					m.Advance(d)
					if got := m.Task(held.TaskID); got.State != want {
						t.Fatalf("got state %q (%s), want %q", got.State, got.LastError, want)
					}
				}
				if x.want < time.Hour {
					expectAfter(x.want-2*time.Second, "submitted")
					expectAfter(4*time.Second, "ready")
					return
				}
				expectAfter(35*time.Second, "submitted")
				m.ok(m.Admin.PutBudget(t.Context(), api.Budget{Name: "plan", Calls: 2}))
				if x.forgotten {
					expectAfter(10*time.Second, "submitted")
				} else {
					expectAfter(10*time.Second, "ready")
				}
			})
		})
	}
}

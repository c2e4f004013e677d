package delivery

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/node/api"
)

// history drives the model of one job with times in seconds.
type history struct {
	*job
	broken []string
}

func at(second float64) time.Time { return time.Unix(0, 0).Add(caller.Seconds(second)) }

// newHistory returns an approved job with the first plan of a rule.
func newHistory(rule string) *history {
	p := plans[slices.IndexFunc(plans, func(p plan) bool { return p.rule == rule })]
	h := new(history)
	report := func(rule, _ string, _ ...any) { h.broken = append(h.broken, rule) }
	h.job = &job{plan: p, spec: p.spec("parcel", rand.New(rand.NewPCG(1, 0))), report: report, checks: newTally(), retryAt: map[int]time.Time{}}
	h.approved = !p.rejected
	return h
}

// attempt leases the task for eight seconds, and acknowledges the holder's report.
func (h *history) attempt(second float64, n int) {
	lease := &api.Lease{TaskID: "t", Epoch: uint64(n), Attempt: n}
	if report := h.leased(at(second), lease, at(second+8), true); report != nil {
		h.settled(at(second), at(second), n, report)
	}
}

func (h *history) answer(second float64) {
	_, said := h.verify(at(second), 1, "{}")
	h.verified(1, said, "completed")
}

func (h *history) end(state, result string) {
	h.ended(at(100), &api.Task{State: state, Result: json.RawMessage(result), Attempts: 1})
}

func TestNoCountsOnlyOnceTheHolderCannotAct(t *testing.T) {
	for _, c := range []struct {
		rule            string
		answerAt        float64
		checks, reports int
	}{
		{ruleEarlyNo, 7, 1, 1},
		{ruleEarlyNo, 8, 0, 0},
		{ruleRetryAfter, 4, 1, 1},
		{ruleRetryAfter, 6, 0, 1},
		{ruleRetryAfter, 7, 0, 0},
		{ruleNotHappened, 0, 1, 0},
		{ruleInconclusive, 9, 1, 1},
		{rulePartial, 9, 1, 1},
		{ruleHookRetry, 9, 1, 1},
	} {
		h := newHistory(c.rule)
		h.attempt(0, 1)
		h.answer(c.answerAt)
		h.attempt(20, 2)
		if checks := h.checks.Counts()["delivery/"+c.rule]; checks != c.checks || len(h.broken) != c.reports {
			t.Errorf("%+v: got %d checks and the violations %v", c, checks, h.broken)
		}
	}
}

func TestFinalStateNeedsAJustification(t *testing.T) {
	for _, c := range []struct {
		rule, state, result string
		want                []string
	}{
		{ruleHappened, "completed", `"verifier at epoch 1"`, nil},
		{ruleHappened, "completed", "", []string{ruleHappened}},
		{ruleRollback, "rolled_back", "", []string{ruleRollback}},
		{ruleBestEffort, "failed", "", nil},
		{ruleRetries, "failed", "", []string{ruleRetries}},
		{ruleApproval, "cancelled", "", []string{ruleApproval, ruleLost}},
	} {
		h := newHistory(c.rule)
		h.attempt(0, 1)
		if h.verifier == truthful {
			h.answer(1)
		}
		h.end(c.state, c.result)
		if !slices.Equal(h.broken, c.want) {
			t.Errorf("%+v: got the violations %v", c, h.broken)
		}
	}
}

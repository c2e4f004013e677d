//go:build e2e

package chaos

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
)

// actionHistory returns the history of one action that finished in state.
func actionHistory(key, state string, effects ...Effect) *History {
	return &History{
		Submissions: []Submission{{Span: Span{1, 2}, Key: key, TaskID: "t1", Answer: Acked}},
		Sights:      []Sight{{NodeID: "n1", TaskID: "t1", State: state}},
		Effects:     effects,
	}
}

// TestEffectRules checks the allowed counter values for each final state.
func TestEffectRules(t *testing.T) {
	one, undo := Effect{Key: "undo/1-1"}, Effect{Key: "undo/1-1", Undo: true}
	for name, c := range map[string]struct {
		h    *History
		want string // expected violation; empty for none
	}{
		"completed":                     {actionHistory(one.Key, "completed", one), ""},
		"rolled back":                   {actionHistory(one.Key, "rolled_back", one, undo), ""},
		"rolled back without an effect": {actionHistory(one.Key, "rolled_back", undo, undo), ""},
		"failed without an effect":      {actionHistory(one.Key, "failed"), ""},
		"twice":                         {actionHistory(one.Key, "completed", one, one), "happened 2 times"},
		"completed without an effect":   {actionHistory(one.Key, "completed"), "never happened"},
		"rolled back, never undone":     {actionHistory(one.Key, "rolled_back", one), "its effect was not undone"},
		"failed with an effect":         {actionHistory(one.Key, "failed", one), "but its effect happened"},
		"an effect without a task":      {actionHistory("undo/2-2", "failed", one), "no node has its task"},
		"a task that is not an action":  {actionHistory("s1-1", "completed"), ""},
	} {
		found := Check(c.h)
		if c.want == "" && len(found) > 0 {
			t.Errorf("%s: %v", name, found)
		}
		if c.want != "" && !slices.ContainsFunc(found, func(v Violation) bool { return v.Rule == RuleEffect && strings.Contains(v.Detail, c.want) }) {
			t.Errorf("%s: %v, want %q", name, found, c.want)
		}
	}
}

// TestLyingVerifierIsCaught checks that the run detects a duplicate effect when a verifier wrongly
// reports that it did not happen.
func TestLyingVerifierIsCaught(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	rep, err := Run(t.Context(), RunConfig{Binary: binary(t), Seed: 5, Faults: string(killLeader), Duration: 4 * time.Second, Out: &out, lyingVerifier: true, pollingOnly: true, until: new(hasRepeatedEffect)})
	if err == nil || !slices.ContainsFunc(rep.Violations, func(v Violation) bool { return v.Rule == RuleEffect && strings.Contains(v.Detail, "happened 2 times") }) {
		t.Errorf("the repeated effect was not detected: %v\n%s", err, out.String())
	}
}

// hasRepeatedEffect reports whether a completed action has performed its effect exactly twice.
func hasRepeatedEffect(h *History) bool {
	effects, completed := map[string]int{}, completedTasks(h)
	for _, e := range h.Effects {
		if !e.Undo {
			effects[e.Key]++
		}
	}
	return slices.ContainsFunc(h.Submissions, func(s Submission) bool { return s.Answer == Acked && effects[s.Key] == 2 && completed[s.TaskID] })
}

// TestForgottenLease checks that a leader may forget its predecessor's unlogged lease, but not its
// own.
func TestForgottenLease(t *testing.T) {
	id := ledger.NewTaskID(1, 1, 1).String()
	epoch := func(term, n uint64) uint64 { return term<<ledger.EpochTermShift | n }
	h := func(next uint64) *History {
		return &History{
			Grants: []Grant{{Span: Span{1, 2}, TaskID: id, AgentID: "a", Epoch: epoch(3, 1)}, {Span: Span{3, 4}, TaskID: id, AgentID: "b", Epoch: epoch(4, 1)},
				{Span: Span{9, 10}, TaskID: ledger.NewTaskID(1, 1, 2).String(), AgentID: "b", Epoch: epoch(next, 1)}},
			Settlings: []Settling{{Span: Span{5, 6}, TaskID: id, AgentID: "a", Epoch: epoch(3, 1), Verdict: "complete", State: "completed", Answer: Acked}},
		}
	}
	if found := Check(h(5)); len(found) > 0 {
		t.Errorf("with a third leader: %v", found)
	}
	if found := Check(h(4)); !slices.ContainsFunc(found, func(v Violation) bool { return v.Rule == RuleStale }) {
		t.Errorf("a stale result accepted by the leader that granted the newer lease was not reported: %v", found)
	}
}

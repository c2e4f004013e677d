package tasks

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// A step is undone before its dependencies, even if clock skew makes it appear to have finished
// first. Other steps are ordered by time, then ID.
func TestUndoOrder(t *testing.T) {
	at := func(ms int64) *time.Time { x := time.UnixMilli(ms); return &x }
	for _, x := range []struct {
		steps []api.Task
		want  string
	}{
		{[]api.Task{{TaskID: "a", CompletedAt: at(9)}, {TaskID: "b", CompletedAt: at(5), TaskSpec: api.TaskSpec{After: []string{"a"}}}, {TaskID: "c", CompletedAt: at(7), TaskSpec: api.TaskSpec{After: []string{"b"}}}}, "c b a"},
		{[]api.Task{{TaskID: "a", CompletedAt: at(5)}, {TaskID: "b", CompletedAt: at(5)}, {TaskID: "d", CompletedAt: at(6), TaskSpec: api.TaskSpec{After: []string{"gone"}}}, {TaskID: "c"}}, "c d b a"},
		{[]api.Task{{TaskID: "a", CompletedAt: at(9)}, {TaskID: "b", CompletedAt: at(1), TaskSpec: api.TaskSpec{After: []string{"a", "x"}}}, {TaskID: "x", CompletedAt: at(8)}, {TaskID: "y", CompletedAt: at(7)}}, "y b a x"},
		{nil, ""},
	} {
		var got []string
		for _, s := range undoOrder(x.steps) {
			got = append(got, s.TaskID)
		}
		if s := strings.Join(got, " "); s != x.want {
			t.Errorf("undone %s, want %s", s, x.want)
		}
	}
}

// If a session has more steps than a saga allows, the newest are undone and the saga is marked as
// partial.
func TestNewestSteps(t *testing.T) {
	steps := make([]ledger.TaskID, ledger.MaxSteps+1)
	for i := range steps {
		steps[i] = ledger.NewTaskID(1, 1, uint64(i))
	}
	if got, part := newestSteps(steps[1:]); len(got) != ledger.MaxSteps || part != "" {
		t.Errorf("at the limit: %d steps, %q", len(got), part)
	}
	got, part := newestSteps(steps)
	if len(got) != ledger.MaxSteps || got[0] != steps[0] || !strings.Contains(part, "10000 of 10001") {
		t.Errorf("one over: %d steps, %q", len(got), part)
	}
}

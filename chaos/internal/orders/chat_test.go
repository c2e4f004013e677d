package orders

import (
	"strings"
	"testing"
	"time"
)

func TestHistoryFlaw(t *testing.T) {
	acked := func(id string, from, to int64) *sent {
		return &sent{message: message{ID: id}, receipt: id, sentAt: time.Unix(from, 0), ackedAt: time.Unix(to, 0)}
	}
	unacknowledged := &sent{message: message{ID: "u"}, sentAt: time.Unix(1, 0)}
	messages := []*sent{acked("a", 1, 2), acked("b", 3, 6), acked("c", 4, 5), unacknowledged}
	for history, want := range map[string]string{
		"a b c":   "",
		"a c b u": "",
		"a b":     "c is lost",
		"a b b c": "b is repeated",
		"b a c":   "a is overtaken by b",
		"a b c x": "x belongs to another key",
	} {
		if got := historyFlaw(strings.Fields(history), messages); got != want {
			t.Errorf("history %q has the flaw %q, want %q", history, got, want)
		}
	}
}

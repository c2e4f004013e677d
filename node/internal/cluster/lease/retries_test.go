package lease

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/sched"
)

func TestWithheldRetriesLeaveInOrder(t *testing.T) {
	var x RetryList
	for i := range 100 {
		x.Add(WithheldRetry{Ready: Ready{Handle: sched.Handle(i), Band: sched.Band(i / 99), Millis: int64(i)}})
	}
	x.Prune(func(h sched.Handle) bool { return h == 0 })
	if got, want := x.Take("a", 3, func(Ready) bool { return true }), []sched.Handle{99, 1, 2}; !slices.Equal(got, want) {
		t.Errorf("took %v, want %v", got, want)
	}
}

package proxy

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// After the pause, queued calls resume one at a time in priority order.
func TestQueueOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l waitQueue
		now := func() int64 { return time.Now().UnixMilli() }
		l.hold(now() + 5000)
		began := time.Now()
		order := make(chan int, 3)
		for _, urgency := range []int{0, 3, 1} {
			place := l.place()
			go func() {
				if l.wait(t.Context(), urgency, place, now) {
					order <- urgency
				}
			}()
		}
		gone, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if l.wait(gone, 3, l.place(), now) {
			t.Error("a call went on during the pause")
		}
		for _, want := range []int{3, 1, 0} {
			if got := <-order; got != want {
				t.Errorf("%d goes on, want %d", got, want)
			}
		}
		if took := time.Since(began); took < 5*time.Second || took > 7*time.Second || !l.open(now()) {
			t.Errorf("after %s", took)
		}
		time.Sleep(time.Second) // let the releasing goroutine exit
	})
}

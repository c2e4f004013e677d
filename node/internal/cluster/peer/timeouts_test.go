package peer

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSharedTimeoutIsNeverLateAndAtMostOnePercentEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Timeouts
		first := s.After(time.Second)
		time.Sleep(9 * time.Millisecond) // advances the virtual clock that the timeouts use
		if s.After(time.Second) != first {
			t.Error("a call after 9 ms got its own timer")
		}
		time.Sleep(time.Millisecond) // advances the virtual clock that the timeouts use
		for _, limit := range []time.Duration{time.Second, time.Minute} {
			s.After(time.Second)
			began := time.Now()
			if <-s.After(limit); time.Since(began) != limit {
				t.Errorf("a timeout of %v expired after %v", limit, time.Since(began))
			}
		}
	})
}

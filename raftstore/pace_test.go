package raftstore

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestPacer checks that work is spread over four times its duration, that pauses take at most half
// of the time in the long run, and that urgent work never pauses.
func TestPacer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPacer(time.Second)
		work := func(pieces int, piece time.Duration) (rested time.Duration) {
			began := time.Now()
			p.begin()
			for range pieces {
				time.Sleep(piece) // simulate work in virtual time
				p.throttle()
			}
			return time.Since(began) - time.Duration(pieces)*piece
		}
		if got := work(100, 2*time.Millisecond); got != 600*time.Millisecond {
			t.Errorf("200 ms of work slept for %v, want 600 ms", got)
		}
		if got := work(10, paceWork/2); got != 5*paceRest*paceWork {
			t.Errorf("small steps: slept for %v, want %v", got, 5*paceRest*paceWork)
		}
		began, rested := time.Now(), time.Duration(0)
		for range 10 {
			rested += work(1000, time.Millisecond)
		}
		if all := time.Since(began); rested > all/2+time.Second || rested < all/3 {
			t.Errorf("under load: slept for %v of %v", rested, all)
		}
		p.hurry.Store(true)
		time.Sleep(time.Minute) // virtual time, long enough to refill the pause budget
		if got := work(100, 2*time.Millisecond); got != 0 {
			t.Errorf("urgent work slept for %v", got)
		}
		var none *pacer
		none.begin()
		none.throttle()
	})
}

func TestCheckpointPhase(t *testing.T) {
	for _, c := range []struct {
		id       uint64
		voters   []uint64
		part, of int
	}{{7, []uint64{9, 7, 8}, 0, 3}, {8, []uint64{9, 7, 8}, 1, 3}, {9, []uint64{9, 7, 8}, 2, 3}, {5, nil, 0, 1}, {9, []uint64{7, 8}, 0, 2}} {
		if part, of := checkpointPhase(c.id, c.voters); part != c.part || of != c.of {
			t.Errorf("%d of %v: %d/%d, want %d/%d", c.id, c.voters, part, of, c.part, c.of)
		}
	}
}

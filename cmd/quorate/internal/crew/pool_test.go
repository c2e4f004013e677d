package crew

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestAgentThatFailsOnEveryTaskIsPausedForLonger(t *testing.T) {
	p, err := newPool(t.TempDir(), []Agent{{Name: "a", Slots: 2}})
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		a := p.accounts["a"]
		for _, want := range []time.Duration{firstPause, 2 * firstPause} {
			p.pause(a, time.Time{}) // both slots report it
			if got := time.Until(p.pause(a, time.Time{})); got != want {
				t.Errorf("paused for %s, want %s", got, want)
			}
			if _, err := p.acquire(t.Context(), ""); !errors.Is(err, errNoAgent) || p.capacity() != 0 {
				t.Errorf("a paused agent has a slot: %v", err)
			}
			time.Sleep(want) // virtual time
			synctest.Wait()
		}
		if p.succeeded(a); p.capacity() != 2 || a.pause != 0 {
			t.Error("a success does not end the outage")
		}
	})
}

func TestLendersAddLimitedCapacity(t *testing.T) {
	for _, c := range []struct{ slots, lenders, want int }{{2, 1, 3}, {2, 99, 2 + 2*lendersPerSlot}, {20, 99, 20 + maxLenders}} {
		p, err := newPool(t.TempDir(), []Agent{{Name: "a", Slots: c.slots}})
		if err != nil {
			t.Fatal(err)
		}
		p.slots[0].lenders = c.lenders
		if got := p.capacity(); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

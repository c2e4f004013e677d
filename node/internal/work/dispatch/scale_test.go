package dispatch

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestParkedAgentsAreWokenInOrderWithoutAFullScan(t *testing.T) {
	var p parkedAgents
	slots := make([]*agentSlot, 1000)
	for i := range slots {
		slots[i] = &agentSlot{agent: fmt.Sprint(i)}
		p.enter(slots[i])
	}
	p.enter(slots[1]) // a second lease call
	for _, i := range []int{0, 1, 2, 999} {
		p.leave(slots[i])
	}
	var visited []string
	p.wake(3, func(s *agentSlot, _ int) int {
		visited = append(visited, s.agent)
		return 1
	})
	if !slices.Equal(visited, []string{"1", "3", "4"}) {
		t.Errorf("visited %q, want the three that have waited longest", visited)
	}
	found := 0
	p.wake(2, func(s *agentSlot, _ int) int {
		if s == slots[998] {
			found++
			return 1
		}
		return 0
	})
	if found != 1 || len(p.oldest(2000)) != 997 {
		t.Errorf("woke the last agent %d times, and %d agents wait; want 1 and 997", found, len(p.oldest(2000)))
	}
}

func TestCapacityLimitsPrefetching(t *testing.T) {
	now, held := time.Unix(0, 0), 0
	c := newCapacity()
	expect := func(what string, credit, declared, want int) {
		t.Helper()
		if got := c.usable(credit, declared, now, func() int { return held }); got != want {
			t.Errorf("%s: may take %d new tasks, want %d", what, got, want)
		}
	}
	deliver := func(count int) {
		held += count
		c.delivered(count, now)
	}
	expect("idle", 16, 0, 1)
	deliver(1)
	expect("busy", 15, 0, 0)
	expect("busy, with declared slots", 15, 16, 15)
	c.recalled()
	expect("busy, with declared slots that it does not use", 15, 16, 0)
	now = now.Add(time.Second)
	c.finished(1, now)
	expect("settling its only task", 16, 0, 1)
	held--
	c.settled()
	deliver(4)
	c.started(4)
	held--
	expect("three of four slots in use", 13, 0, 1)
	for range 10 {
		now = now.Add(time.Millisecond)
		c.finished(1, now)
		c.settled()
	}
	expect("finishing tasks quickly", 13, 0, 13)
	now = now.Add(prefetchStall)
	expect("stalled", 13, 0, 1)
}

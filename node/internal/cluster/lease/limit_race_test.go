package lease

import (
	"sync"
	"testing"
	"time"
)

// Concurrent lease calls by one agent never exceed its concurrency limit.
func TestSetAsideRace(t *testing.T) {
	const limit, callers, turns = 5, 8, 2000
	h := NewHoldings(time.Now)
	var wg sync.WaitGroup
	for i := range callers {
		wg.Go(func() {
			for turn := range turns {
				room := h.SetAside("a", 1+(i+turn)%limit, limit)
				var held []uint64
				for k := range room {
					id := taskNamed("x")
					id[0], id[1], id[2], id[3] = byte(i), byte(turn), byte(turn>>8), byte(k)
					h.Add(id, "a", "", 1, 1000, 0)
					held = append(held, uint64(k))
				}
				if n := h.Count("a"); n > limit {
					t.Errorf("%d held, limit %d", n, limit)
				}
				h.Release("a", room)
				for _, k := range held {
					id := taskNamed("x")
					id[0], id[1], id[2], id[3] = byte(i), byte(turn), byte(turn>>8), byte(k)
					h.Drop(id, 1)
				}
			}
		})
	}
	wg.Wait()
	if h.Count("a") != 0 || h.SetAside("a", 100, limit) != limit {
		t.Error("room was lost")
	}
}

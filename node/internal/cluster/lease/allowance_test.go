package lease

import (
	"fmt"
	"testing"
	"time"
)

// TestCapabilityLimits checks which capabilities have free slots, and how many, under concurrency
// limits.
func TestCapabilityLimits(t *testing.T) {
	h := NewHoldings(time.Now)
	woken := 0
	caps := []string{"vet:*", "deploy:*", "deploy:prod"}
	h.Limit("a", Limits{All: 9, Caps: []CapLimit{{"deploy:*", 3}, {"deploy:prod", 1}}}, func() { woken++ })
	id := func(i byte) *Grant { return &Grant{ID: taskNamed(string(rune('a' + i))), Epoch: 1} }
	for i, x := range []struct {
		capability string
		admitted   bool
		open       string
		room       int
	}{
		{"deploy:prod", true, "[vet:* deploy:*]", 2}, // prod is full at one; deploy has two slots left
		{"deploy:prod", false, "[vet:* deploy:*]", 2},
		{"deploy:test", true, "[vet:* deploy:*]", 1},
		{"vet:go", true, "[vet:* deploy:*]", 1},
		{"deploy:test", true, "[vet:*]", 8},
		{"deploy:test", false, "[vet:*]", 8},
		{"vet:go", true, "[vet:*]", 8},
	} {
		if got := h.Admit(id(byte(i)), "a", x.capability, 0); got != x.admitted {
			t.Errorf("%d: %s admitted: %t", i, x.capability, got)
		}
		if open, room := h.Open("a", caps, 8); fmt.Sprint(open) != x.open || room != x.room {
			t.Errorf("%d: open %v for %d, want %s for %d", i, open, room, x.open, x.room)
		}
	}
	h.Drop(id(0).ID, 1)
	if open, room := h.Open("a", caps, 8); len(open) != 3 || room != 1 || woken == 0 {
		t.Errorf("after one was let go: %v for %d, woken %d times", open, room, woken)
	}
	// A lease with an unknown capability counts against every limit.
	h.Add(id(9).ID, "a", "", 1, 0, 0)
	if open, _ := h.Open("a", caps, 8); fmt.Sprint(open) != "[vet:*]" {
		t.Errorf("with an unknown one: %v", open)
	}
	// Registering again recounts the leases.
	h.Limit("a", Limits{Caps: []CapLimit{{"vet:*", 3}}}, func() {})
	if open, room := h.Open("a", []string{"vet:*"}, 8); len(open) != 0 {
		t.Errorf("vet:* is open for %d with two held and one unknown", room)
	}
	h.Limit("a", Limits{}, nil)
	if open, room := h.Open("a", caps, 8); len(open) != 3 || room != 8 || h.PerCapability("a") {
		t.Errorf("without limits: %v for %d", open, room)
	}
}

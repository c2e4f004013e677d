package durable

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// The attempt has no app, so the refusal must precede any request.
func TestEffectCannotBeHandedOff(t *testing.T) {
	a := newAttempt(nil, "a", api.Lease{Guarantee: "exactly_once"}, nil)
	accepted, err := a.HandOff(t.Context(), api.Offer{})
	if accepted || err == nil || !strings.Contains(err.Error(), "exactly_once task cannot be handed off") {
		t.Fatalf("got %v, %v; want a refusal", accepted, err)
	}
	if s := client.Failure(err, nil); !s.NoRetry || s.NotDone {
		t.Fatalf("got %+v; want a permanent error that leaves the outcome unknown", s)
	}
}

package shard

import (
	"errors"
	"testing"

	"github.com/quorate/quorate/ledger/internal/wire"
)

func TestOutcomesRoundTrip(t *testing.T) {
	for c := OK; c < codeEnd; c++ {
		o := Outcome{Code: c, ID: NewTaskID(1, 2, 3), State: StateReady, Epoch: 1 << 60, Replayed: true, Detail: "why"}
		b := o.Append(nil)
		got, err := DecodeOutcome(b)
		if err != nil || got != o || c.String() == "" {
			t.Errorf("%v: %+v, %v", c, got, err)
		}
		for i := range b {
			if _, err := DecodeOutcome(b[:i]); !errors.Is(err, wire.ErrMalformed) {
				t.Errorf("truncated to %d bytes: %v", i, err)
			}
		}
		b[0] = 2
		if _, err := DecodeOutcome(b); !errors.Is(err, wire.ErrMalformed) {
			t.Errorf("version 2: %v", err)
		}
	}
}

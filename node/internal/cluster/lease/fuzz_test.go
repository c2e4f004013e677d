package lease

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger"
)

// FuzzGrants checks that leases sent between nodes either round-trip or are rejected.
func FuzzGrants(f *testing.F) {
	id := ledger.NewTaskID(1, 1, 1)
	sent := []WireGrant{{ID: id, Epoch: 1<<63 | 7, LeaseMillis: 30_000, Attempt: 3}, {ID: id, Epoch: 1, Attempt: 1<<32 - 1, Logged: true}, {}}
	if got, err := ReadGrants(AppendGrants(nil, sent)); err != nil || !slices.Equal(got, sent) {
		f.Fatalf("%+v, %v", got, err)
	}
	full := AppendGrants(nil, make([]WireGrant, MaxLeases))
	if got, err := ReadGrants(full); err != nil || len(got) != MaxLeases {
		f.Fatalf("%d leases, %v", len(got), err)
	}
	if _, err := ReadGrants(AppendGrants(full, sent[:1])); err == nil {
		f.Fatal("one lease more than MaxLeases")
	}
	f.Add(AppendGrants(nil, sent))
	f.Add(full[:len(full)-1])
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := ReadGrants(b)
		if err != nil {
			return
		}
		if again, err := ReadGrants(AppendGrants(nil, got)); err != nil || !slices.Equal(again, got) {
			t.Fatalf("%+v became %+v, %v", got, again, err)
		}
	})
}

package pki

import "testing"

// A derivation allocates, so a call without allocations was answered from the cache.
func TestAuthorityIsDerivedOnce(t *testing.T) {
	k := NewKey()
	if allocs := testing.AllocsPerRun(100, func() { _ = k.Authority() }); allocs != 0 {
		t.Errorf("a repeated call allocates %v times, want 0", allocs)
	}
}

func TestFingerprintCacheIsBounded(t *testing.T) {
	first := NewKey()
	for i := range 3 * maxFingerprints {
		for _, k := range []Key{first, NewKey()} {
			if got, want := k.Authority(), k.deriveFingerprint(); got != want {
				t.Fatalf("round %d: the fingerprint is %s, want %s", i, got, want)
			}
		}
		fingerprints.Lock()
		size := len(fingerprints.byHash)
		fingerprints.Unlock()
		if size > maxFingerprints {
			t.Fatalf("round %d: the cache has %d entries, want at most %d", i, size, maxFingerprints)
		}
	}
}

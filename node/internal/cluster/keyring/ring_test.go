package keyring

import (
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/pki"
)

// A node adopts a new key in stages. It drops only old keys, and keeps the key of a rotation that
// it is about to start.
func TestFollowing(t *testing.T) {
	a, b, c := pki.NewKey(), pki.NewKey(), pki.NewKey()
	at := func(stage ledger.RekeyStage) []ledger.Rekey {
		return []ledger.Rekey{{From: a.Authority(), To: b.Authority(), Stage: stage}}
	}
	r := pki.NewRing(a)
	for _, x := range []struct {
		stage ledger.RekeyStage
		want  []pki.Key
	}{{ledger.RekeySpread, []pki.Key{a, b}}, {ledger.RekeySpread, []pki.Key{a, b}}, {ledger.RekeyUse, []pki.Key{b, a}}, {ledger.RekeyDone, []pki.Key{b}}} {
		if r = ringAtStage(r, b, at(x.stage)); len(r.Keys) != len(x.want) {
			t.Fatalf("stage %d: %d keys", x.stage, len(r.Keys))
		}
		for i, k := range x.want {
			if !r.Keys[i].Equal(k) {
				t.Errorf("stage %d: key %d is another", x.stage, i)
			}
		}
	}
	r = r.With(c, false) // Rotate adds it before the control shard knows of it
	if r = ringAtStage(r, b, at(ledger.RekeyDone)); len(r.Keys) != 2 || !r.Keys[0].Equal(b) || !r.Keys[1].Equal(c) {
		t.Errorf("%d keys: the next one is lost", len(r.Keys))
	}
}

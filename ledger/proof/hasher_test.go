package proof

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// TestHasher checks that every Hasher code path produces the standard Merkle tree, for record
// lengths up to slightly more than its buffer size.
func TestHasher(t *testing.T) {
	fast, plain := NewHasher(), NewHasher()
	if fast.digest == nil {
		t.Error("the SHA-256 state layout has changed: hashes are still correct, but a third slower")
	}
	plain.digest = nil
	r := rand.NewChaCha8([32]byte{7})
	var want, a, b Tree
	for n := range len(fast.record) + 100 {
		body := make([]byte, n)
		r.Read(body)
		want.Append(Leaf(body))
		one, two := a.AppendRecord(nil, body, fast), b.AppendRecord(nil, body, plain)
		if leaf := Leaf(body); !bytes.Equal(one[:len(leaf)], leaf[:]) || !bytes.Equal(one, two) {
			t.Fatalf("%d bytes: wrong hash", n)
		}
		if a.Root() != want.Root() || b.Root() != want.Root() {
			t.Fatalf("%d records: wrong root", want.Size)
		}
	}
}

// BenchmarkRecords uses typical submit and complete records.
func BenchmarkRecords(b *testing.B) {
	record := make([]byte, 139)
	each := func(add func(body []byte)) func(b *testing.B) {
		return func(b *testing.B) {
			for i := range b.N {
				record[7] = byte(i)
				add(record[:117+i%2*22])
			}
		}
	}
	var t Tree
	var stored []byte
	h := NewHasher()
	b.Run("hasher", each(func(body []byte) { stored = t.AppendRecord(stored[:0], body, h) }))
	b.Run("plain", each(func(body []byte) { t.Append(Leaf(body)) }))
}

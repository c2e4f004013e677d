package proof

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// TestHasher checks that a Hasher produces the standard Merkle tree for records of many lengths.
func TestHasher(t *testing.T) {
	h := NewHasher()
	r := rand.NewChaCha8([32]byte{7})
	var want, got Tree
	for n := range 612 {
		body := make([]byte, n)
		r.Read(body)
		want.Append(Leaf(body))
		stored := got.AppendRecord(nil, body, h)
		if leaf := Leaf(body); !bytes.Equal(stored[:len(leaf)], leaf[:]) {
			t.Fatalf("%d bytes: wrong hash", n)
		}
		if got.Root() != want.Root() {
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

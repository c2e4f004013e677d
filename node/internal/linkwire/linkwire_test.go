package linkwire

import (
	"crypto/rand"
	"encoding/base64"
	"testing"
)

func TestCompressShrinksTextWithoutRepetitions(t *testing.T) {
	for _, size := range []int{3000, 180_000} {
		random := make([]byte, size)
		rand.Read(random)
		text := base64.StdEncoding.AppendEncode(nil, random)
		if got, limit := len(Compress(text)), size*105/100; got > limit {
			t.Errorf("the Base64 of %d random bytes takes %d, want at most %d", size, got, limit)
		}
	}
}

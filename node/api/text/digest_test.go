package text

import (
	"crypto/sha256"
	"testing"
)

func TestDigestIsStable(t *testing.T) {
	if Digest([]byte(`{"b":[true,null],"a":-1.50}`)) != sha256.Sum256([]byte(`{1:a#true 15 -1 ;1:b[truenull]}`)) {
		t.Error("the encoding changed, so stored fingerprints no longer match")
	}
}

func FuzzDigest(f *testing.F) {
	for _, pair := range [][2]string{{`{"a":1,"b":2}`, `{"b":2.0,"a":1}`}, {``, `null`}, {`["a","b"]`, `["ab"]`}, {`1`, `"1"`}, {`{"a":1,"a":2}`, `{"a":2}`}} {
		f.Add([]byte(pair[0]), []byte(pair[1]))
	}
	f.Fuzz(func(t *testing.T, a, b []byte) {
		if Same(a, b) != (Digest(a) == Digest(b)) {
			t.Fatalf("Same and Digest disagree about %q and %q", a, b)
		}
	})
}

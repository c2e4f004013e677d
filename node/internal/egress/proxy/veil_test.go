package proxy

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

// A secret is redacted however it is split across chunks. Other bytes are unchanged.
func TestSecretRedaction(t *testing.T) {
	const secret = "abcabcd-secret"
	for _, s := range []string{"", "abc", "abcabcabcd-secre", secret, "x" + secret + secret + "y", "abcabc" + secret, strings.Repeat("abcabcd-", 50) + secret} {
		for what, r := range map[string]io.Reader{"whole": strings.NewReader(s), "by letters": iotest.OneByteReader(strings.NewReader(s)), "with its end": iotest.DataErrReader(strings.NewReader(s))} {
			v := redactor{secret: []byte(secret)}
			var got []byte
			for p := make([]byte, 64); ; {
				n, err := v.read(p, r.Read)
				if got = append(got, p[:n]...); err == io.EOF {
					break
				}
			}
			if want := strings.ReplaceAll(s, secret, strings.Repeat("*", len(secret))); string(got) != want {
				t.Errorf("%s: %q, want %q", what, got, want)
			}
		}
	}
}

func TestCutBodyRevealsNoPartOfTheSecret(t *testing.T) {
	v, p := redactor{secret: []byte("the-secret")}, make([]byte, 64)
	body := io.MultiReader(strings.NewReader("key: the-secre"), iotest.ErrReader(io.ErrUnexpectedEOF))
	got := ""
	for err := error(nil); err == nil; {
		var n int
		n, err = v.read(p, body.Read)
		got += string(p[:n])
	}
	if got != "key: " {
		t.Errorf("%q", got)
	}
}

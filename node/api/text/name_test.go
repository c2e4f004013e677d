package text

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

func TestName(t *testing.T) {
	for _, s := range []string{"", "go", "net/http", "a b", "Größe", "公司", "a\u200cb", strings.Repeat("x", 1000), "~"} {
		if f := Name(s); f != nil {
			t.Errorf("%q: %v", s, f)
		}
	}
	for s, want := range map[string]string{
		"go ":                            "byte 3: white space after the name",
		" go":                            "byte 1: white space before the name",
		"go\u00a0":                       "byte 3: white space after the name",
		Mark + "go":                      "byte 1: white space before the name",
		"go\r":                           `byte 3: \x0d is a control character`,
		"a\x00b":                         `byte 2: \x00 is a control character`,
		"a\u0085b":                       `byte 2: \u0085 is a control character`,
		"staging\x1b[2K\rstaging2":       `byte 8: \x1b is a control character`,
		"web\u202egnigats":               `byte 4: \u202e is a control character`,
		"Gr\xf6\xdfe":                    "byte 3: 0xf6 is not UTF-8",
		strings.Repeat("y", 99) + "\x7f": `byte 100: \x7f is a control character`,
	} {
		if f := Name(s); f == nil || f.Error() != want {
			t.Errorf("%q: %v, want %s", s, f, want)
		}
	}
}

func TestHeader(t *testing.T) {
	for in, want := range map[string]string{"ann": "ann", "J\xfcrgen": "Jürgen", "Jürgen": "Jürgen", "1234567é": "1234567"} {
		if got := Header(in, 8); got != want {
			t.Errorf("%q is %q, want %q", in, got, want)
		}
	}
}

// FuzzShown checks that the output is one line of UTF-8 without cursor controls, and that valid
// names are unchanged.
func FuzzShown(f *testing.F) {
	for _, s := range []string{"go", "a b", "Größe", "\xff", "\uFFFD", "a\x1b[31mb", "a\r\nb", "\u009b2J", "x\u2028y", "\xe2\x80"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		got := Shown(s)
		if !utf8.ValidString(got) || strings.ContainsFunc(got, unicode.IsControl) {
			t.Errorf("%q is shown as %q", s, got)
		}
		if Name(s) == nil && got != s {
			t.Errorf("the name %q is shown as %q", s, got)
		}
		if Shown(got) != got {
			t.Errorf("%q is shown as %q, and that as %q", s, got, Shown(got))
		}
	})
}

func BenchmarkName(b *testing.B) {
	for b.Loop() {
		if Name("bench-0123456789abcdef") != nil {
			b.Fatal("refused")
		}
	}
}

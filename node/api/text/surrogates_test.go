package text

import (
	"encoding/json"
	"slices"
	"testing"
)

// A lone surrogate becomes U+FFFD in a response. Surrogate pairs and unescaped text are unchanged.
func TestLoneSurrogates(t *testing.T) {
	for in, want := range map[string]string{
		`"cut \ud83d"`:                `"cut \ufffd"`,
		`{"\uDE00":["\uD83D\uD83D"]}`: `{"\ufffd":["\ufffd\ufffd"]}`,
		`"\ud83d\ud83d\ude00"`:        `"\ufffd\ud83d\ude00"`,
		`"\ud83d\u0041\n"`:            `"\ufffd\u0041\n"`,
		`"\ud83d\ude00 \u00e9"`:       `"\ud83d\ude00 \u00e9"`,
		`"C:\\ud83d"`:                 `"C:\\ud83d"`,
		`"\\\ud83d"`:                  `"\\\ufffd"`,
		`"a"`:                         `"a"`,
		``:                            ``,
	} {
		b := []byte(in)
		got := Within(b)
		if string(got) != want || string(b) != in {
			t.Errorf("%s: %s, want %s; now %s", in, got, want, b)
		}
	}
}

// FuzzSurrogates checks that any parser reads the same value from a response as encoding/json reads
// from the original.
func FuzzSurrogates(f *testing.F) {
	for _, s := range []string{`"\ud83d"`, `"\\ud83d\ude00"`, `["\ud83d\ude00","\ud83d\`, `"\`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		kept := slices.Clone(b)
		got := replaceLoneSurrogates(b)
		if !slices.Equal(b, kept) || len(got) != len(b) {
			t.Fatalf("%q became %q, the response is %q", kept, b, got)
		}
		var before, after any
		if json.Unmarshal(b, &before) != nil {
			return
		}
		if err := json.Unmarshal(got, &after); err != nil {
			t.Fatalf("%q: %v", got, err)
		}
		x, _ := json.Marshal(before)
		if y, _ := json.Marshal(after); !slices.Equal(x, y) {
			t.Errorf("%q means %s, %q means %s", b, x, got, y)
		}
	})
}

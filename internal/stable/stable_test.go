package stable

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"unicode"
)

// The expected values of the next three tests are the output of Go 1.26.8.

func TestQuoteOfEveryCharacter(t *testing.T) {
	const want = "43460c814caca9055af7a71b085e6205c04368606859e4e2f15c24e6cee19a0c"
	sum := sha256.New()
	for r := range rune(unicode.MaxRune + 1) {
		sum.Write([]byte(Quote(string(r))))
	}
	if got := fmt.Sprintf("%x", sum.Sum(nil)); got != want {
		t.Errorf("the digest of all quoted characters is %s, want %s", got, want)
	}
}

func TestAppendf(t *testing.T) {
	const want = "\U0001FAE9 " + `["é\U0001fae9\xff" "\u2ffc😀"] true`
	if got := Appendf([]byte("\U0001FAE9 "), "%q %t", []any{"é\U0001FAE9\xff", []byte("\u2FFC😀")}, true); string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

type (
	label  string
	asText struct{ text string }
	asJSON string
	link   struct{ Target *string }
	prefix string
)

func (a asText) MarshalText() ([]byte, error) { return []byte(a.text), nil }
func (asJSON) MarshalJSON() ([]byte, error)   { return []byte("1"), nil }

// MarshalText is not called for a link that is not addressable.
func (l *link) MarshalText() ([]byte, error) { return []byte(*l.Target), nil }

// MarshalText is not called for a map key.
func (p prefix) MarshalText() ([]byte, error) { return []byte(p[:3]), nil }

func TestJSON(t *testing.T) {
	type tagged struct {
		Text  string `json:"text"`
		Empty string `json:"empty,omitempty"`
	}
	type embedding struct {
		tagged `json:"inner"`
	}
	for _, tc := range []struct {
		value any
		want  string
	}{
		{"<é>", `"\u003cé\u003e"`},
		{"\uFFFD", "\"\uFFFD\""},
		{"\xe2\x82<\uFFFD\\ufffd\xff", `"\ufffd\ufffd\u003c` + "\uFFFD" + `\\ufffd\ufffd"`},
		{map[string]any{"b": []any{"\xc3", nil}, "a": 1}, `{"a":1,"b":["\ufffd",null]}`},
		{&tagged{Text: "Gr\xf6"}, `{"text":"Gr\ufffd"}`},
		{[]any{label("\xc3\uFFFD"), new(label("\xc3")), (*label)(nil)}, `["\ufffd` + "\uFFFD" + `","\ufffd",null]`},
		{[]any{asText{"\xc3"}, &asText{"\uFFFD"}, (*asText)(nil), asJSON("\xc3")}, `["\ufffd","` + "\uFFFD" + `",null,1]`},
		{map[string]int{"Gr\xf6": 1}, `{"Gr\ufffd":1}`},
		{map[string]any{"\xf6": "\xc3", "\x80": nil, "é": 1, "\uFFFD": 2}, `{"\ufffd":null,"é":1,"` + "\uFFFD" + `":2,"\ufffd":"\ufffd"}`},
		{[]any{&map[label]map[label]int{"<": {"\xc3": 1, "a": 2}, "\xc3": nil}}, `[{"\u003c":{"a":2,"\ufffd":1},"\ufffd":null}]`},
		{map[asText]int{{"\xc3"}: 1, {"a"}: 2}, `{"a":2,"\ufffd":1}`},
		{[]any{link{}, "\uFFFD"}, `[{"Target":null},"` + "\uFFFD" + `"]`},
		{[]any{link{new("\xc3")}, &link{new("\xc3")}}, `[{"Target":"\ufffd"},"\ufffd"]`},
		{&link{new("\xc3")}, `"\ufffd"`},
		{embedding{tagged{Text: "\uFFFD"}}, `{"inner":{"text":"` + "\uFFFD" + `"}}`},
		{map[prefix]string{"": "\uFFFD"}, `{"":"` + "\uFFFD" + `"}`},
		{map[int]string{2: "\xc3", 10: "a"}, `{"10":"a","2":"\ufffd"}`},
	} {
		if got, err := JSON(tc.value); err != nil || string(got) != tc.want {
			t.Errorf("%+q: got %s, %v; want %s", tc.value, got, err, tc.want)
		}
	}
}

package text

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"
)

// FuzzJSON checks that validation agrees with encoding/json on UTF-8 input.
func FuzzJSON(f *testing.F) {
	for _, s := range []string{"", " ", "null", "nul", "true", "falsey", "0", "-0", "01", "-", "1.", "1.5e+7", "1e", "1E-", "-.1", `""`, `"`, `"\`, `"\"`, `"\u00e`, `"\u00eF"`,
		`"\x"`, "\"\x1f\"", "\"\x7f\xff\"", `"0123456\n89"`, `"01234567"`, `"0123456"`, "\"012345\n7\"", "\"0123456789abcde\x00\"", "[]", "[ ]", "[1,]", "[1 ,2]", "[1 2]", "{}", `{"a":1}`, `{"a" : [ {} , null ] }`,
		`{"a":1,}`, `{a:1}`, `{"a"1}`, `{"a":}`, "[}", "{]", "[", "{", `{"a"`, "1 1", " 1 ", "\v1", "\x001", "1\x00", `"é"`, "\"\xe9\"", "\"0123456\xe9\"", `["é","0123456789"]`, `{"é":"€😀"}`, "\uFEFF{}"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		fault := JSON(b)
		if got, want := fault == nil, json.Valid(b) && utf8.Valid(b); got != want {
			t.Errorf("%q: %v, want %t", b, fault, want)
		}
		if fault != nil && (fault.At < 0 || fault.At > len(b) || fault.What == "" || !utf8.ValidString(fault.What)) {
			t.Errorf("%q: %+v", b, fault)
		}
	})
}

func TestDepth(t *testing.T) {
	for _, n := range []int{MaxDepth - 1, MaxDepth, MaxDepth + 1} {
		for _, s := range []string{strings.Repeat("[", n) + strings.Repeat("]", n), strings.Repeat(`{"a":`, n) + "1" + strings.Repeat("}", n)} {
			f := JSON([]byte(s))
			if got, want := f == nil, n <= MaxDepth; got != want || !got && !strings.Contains(f.Error(), "nested too deep") {
				t.Errorf("%d deep: %v", n, f)
			}
		}
	}
	// The depth limit leaves room for envelopes, such as a page of tasks in a response.
	deep := `{"tasks":[{"context":{"task":{"input":` + strings.Repeat("[", MaxDepth) + strings.Repeat("]", MaxDepth) + `}}}]}`
	if !json.Valid([]byte(deep)) {
		t.Error("a list with the deepest value does not parse")
	}
}

// Errors give the 1-based offset of the invalid byte.
func TestJSONErrorOffsets(t *testing.T) {
	for in, want := range map[string]string{
		"{\"file\":\"Gr\xf6\xdfe\"}": "byte 12: 0xf6 is not UTF-8",
		`{"a":1`:                     "byte 7: it is truncated",
		`{"a" 1}`:                    "byte 6: found '1', expected a colon",
		`{'a':1}`:                    "byte 2: found '\\'', expected a quoted field name",
		`[1 2]`:                      "byte 4: found '2', expected a comma or the end of the list",
		`[1,]`:                       "byte 4: found ']', expected a value",
		`NaN`:                        "byte 1: found 'N', expected a value",
		`"C:\Users"`:                 "byte 5: found 'U', expected an escape",
		"\"a\nb\"":                   `byte 3: found '\n', expected the rest of a string`,
		`{} {}`:                      "byte 4: unexpected data after the value: {}",
		"\uFEFF{}":                   "byte 1: unexpected byte-order mark",
		"{\x00}\x00":                 "byte 1: this is UTF-16",
		"\xff\xfe{\x00}\x00":         "byte 1: this is UTF-16",
		" \n":                        "byte 1: it is empty",
	} {
		if f := JSON([]byte(in)); f == nil || !strings.HasPrefix(f.Error(), want) {
			t.Errorf("%q: %v, want %q", in, f, want)
		}
	}
}

func BenchmarkJSON(b *testing.B) {
	for name, pad := range map[string]string{"ascii": strings.Repeat("x", 94), "german": strings.Repeat("Größe der Prüfung ", 5), "chinese": strings.Repeat("检查文件", 8)} {
		in := []byte(`{"s":123456,"d":1234567890,"p":"` + pad + `"}`)
		for by, valid := range map[string]func([]byte) bool{"ours": func(b []byte) bool { return JSON(b) == nil }, "encoding": json.Valid} {
			b.Run(name+"/"+by, func(b *testing.B) {
				b.SetBytes(int64(len(in)))
				b.ReportAllocs()
				for b.Loop() {
					if !valid(in) {
						b.Fatal("not valid")
					}
				}
			})
		}
	}
}

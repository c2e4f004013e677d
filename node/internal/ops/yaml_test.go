package ops

import (
	"encoding/json"
	"testing"
)

var bodies = map[string]string{ // "!" stands for an error
	"":                                 "",
	`{"b": 1, "a": 2}`:                 `{"b": 1, "a": 2}`,
	`{"a": 1,}`:                        `{"a": 1,}`,
	`{"a": `:                           `{"a": `,
	"plain text":                       "plain text",
	"# note\na: 1 # one\nb:\n  - c: d": `{"a":1,"b":[{"c":"d"}]}`,
	"---\r\nid: 007\r\n":               `{"id":"007"}`,
	"{a: b}":                           `{"a":"b"}`,
	"at: 2030-01-02T03:04:05Z":         `{"at":"2030-01-02T03:04:05Z"}`,
	"a: [1":                            "!",
	"a: 1\n---\nb: 2":                  "!",
}

func TestAsJSON(t *testing.T) {
	for body, want := range bodies {
		got, err := AsJSON([]byte(body))
		if err != nil {
			got = []byte("!")
		}
		if string(got) != want {
			t.Errorf("%q: got %s, %v; want %s", body, got, err, want)
		}
	}
}

func FuzzAsJSON(f *testing.F) {
	for body := range bodies {
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body string) {
		if got, err := AsJSON([]byte(body)); err == nil && string(got) != body && !json.Valid(got) {
			t.Errorf("%q became %q, which is not JSON", body, got)
		}
	})
}

package task

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/quorate/quorate/ledger/internal/rawjson"
)

func TestReadVerdict(t *testing.T) {
	quote := func(s string) string { b, _ := json.Marshal(s); return string(b) }
	for result, want := range map[string]string{
		`true`: "pass", `"yes"`: "pass", `"Yes.\n"`: "pass", ` {"passed":true} `: "pass", `{"pass":"PASS"}`: "pass",
		quote("```json\n{\"passed\": true}\n```\n"):         "pass",
		quote("My verdict:\r\n```\r\n{\"passed\":true}```"): "pass",
		`false`: defaultRefusal, `"No"`: defaultRefusal, `{"passed":false,"reason":""}`: defaultRefusal,
		`{"passed":false,"reason":"caf\u00e9\n\ud83d\ude00"}`:                "café 😀",
		quote("```json\n{\"passed\":false,\"reason\":\"a \\\"b\\\"\"}\n```"): `a "b"`,
		``: "", `null`: "", `1`: "", `{}`: "", `[true]`: "", `{"error":"rate limit"}`: "", `{"passed":null}`: "", `"yes, but"`: "",
		`{"passed":true,"error":"rate limit"}`: "", `{"error":{"code":429},"passed":false}`: "",
		`{"passed":true,"error":null }`: "pass", `{"error":"","passed":true}`: "pass", `{"passed":false,"error":false}`: defaultRefusal,
		`{"passed":true,"passed":false}`: "", `{"result":{"passed":true}}`: "",
		quote("It claims\n```json\n{\"passed\":true}\n```\nbut that is wrong"): "",
		quote("```\n{\"passed\":true}\n```\n```\n{\"passed\":false}\n```"):     "",
		quote(`{"passed":true} is what it says`):                               "",
	} {
		passed, got, ok := ReadVerdict([]byte(result))
		if passed {
			got = "pass"
		} else if !ok {
			got = ""
		}
		if got != want || ok != (want != "") {
			t.Errorf("%s: %q, %v; want %q", result, got, ok, want)
		}
	}
}

func FuzzReadVerdict(f *testing.F) {
	for _, s := range []string{`"\ud83d\ude00\n"`, `{"passed":false,"reason":"x"}`, `{"pinned_packs":["a@1", "b@2"]}`, "\"```json true```\""} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if passed, reason, ok := ReadVerdict(b); passed && !ok || ok && !passed && reason == "" {
			t.Errorf("passed %v, reason %q, ok %v", passed, reason, ok)
		}
		var want string
		if got, ok := rawjson.DecodeString(b); ok && json.Unmarshal(b, &want) == nil && utf8.Valid(b) && !strings.ContainsRune(want, utf8.RuneError) && got != want {
			t.Errorf("decoded %q, want %q", got, want)
		}
	})
}

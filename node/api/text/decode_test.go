package text

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
)

// settlements is the request body with which an agent settles tasks.
type settlements struct {
	AgentID  string           `json:"agent_id"`
	Outcomes []api.Settlement `json:"outcomes"`
}

// FuzzDecode checks that accepted input is well-formed, has only known fields and survives a round
// trip. Rejected input must yield a 400 with an error code.
func FuzzDecode(f *testing.F) {
	for _, s := range []string{`{"action":"vet","target":"go"}`, `[{"action":"a","target":"b","retry_policy":{"max_retries":2}}]`, `{"ACTION":"a"}`,
		`{"deadline":"2026-01-02T03:04:05Z","after":["x"]}`, `{"input":{"a":[1,2,{"b":null}]}}`, `{"action":1}`, `null`, `[null]`, `{} x`, "{} \v", `{"x":1}`,
		"", "\x00", `"`, `{"capabilities":["a:b",{"action":"c","target":"d"},7]}`, `{"lease_seconds":1e400}`, strings.Repeat("[", 20_000)} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, v := range []any{new(api.TaskSpec), new([]api.TaskSpec), new(api.Manifest), new(api.Claim), new(settlements)} {
			e := Decode(b, v)
			if e != nil {
				if e.Status != 400 || e.Detail == "" || !utf8.ValidString(e.Detail+e.Hint) || strings.Contains(e.Detail, "Go ") {
					t.Fatalf("%T from %q: %v", v, b, e)
				}
				continue
			}
			if b := bytes.TrimPrefix(b, []byte(Mark)); !json.Valid(b) || !utf8.Valid(b) {
				t.Fatalf("%T was decoded from %q, which is not JSON", v, b)
			}
			if e := Misfit(bytes.TrimPrefix(b, []byte(Mark)), v); e != nil && reflect.TypeOf(v) != reflect.TypeFor[*api.Manifest]() {
				t.Fatalf("%T from %q was accepted, but a mismatch was reported: %v", v, b, e)
			}
			first, err := json.Marshal(v)
			if err != nil {
				t.Fatalf("%T from %q does not encode: %v", v, b, err)
			}
			again := reflect.New(reflect.TypeOf(v).Elem()).Interface()
			if e := Decode(first, again); e != nil {
				t.Fatalf("%s, encoded from %T, is rejected: %v", first, v, e)
			}
			if second, _ := json.Marshal(again); !bytes.Equal(first, second) {
				t.Fatalf("%T from %q: %s, then %s", v, b, first, second)
			}
		}
	})
}

// JSON from other programs may have unknown fields. Known fields must have the right type.
func TestTake(t *testing.T) {
	var s api.TaskSpec
	if e := Take([]byte(`{"state":"ready","action":"vet","retry_policy":{"x":1}}`), &s); e != nil || s.Action != "vet" {
		t.Errorf("%+v, %v", s, e)
	}
	if e := Take([]byte(`{"state":"ready","action":7}`), &s); e == nil || e.Detail != "field action is 7, want a string" {
		t.Error(e)
	}
}

func TestDecodeTexts(t *testing.T) {
	var s api.TaskSpec
	if e := Decode([]byte(Mark+`{"action":"vet","target":"Größe"}`), &s); e != nil || s.Target != "Größe" {
		t.Errorf("%q, %v", s.Target, e)
	}
	for in, want := range map[string]string{
		"{\"target\":\"Gr\xf6\xdfe\"}":             "at byte 14: 0xf6 is not UTF-8",
		"\xff\xfe{\x00}\x00":                       "at byte 1: this is UTF-16",
		`{"max":1,}`:                               "at byte 10: found '}', expected a quoted field name",
		`{"deadline":"tomorrow"}`:                  `field deadline is "tomorrow", want a time`,
		`[{"action":"vet"}]`:                       `it is [{"action":"vet"}], want an object`,
		`{"retry_policy":{"max_retries":"three"}}`: `field retry_policy.max_retries is "three", want a whole number`,
	} {
		if e := Decode([]byte(in), &s); e == nil || !strings.HasPrefix(e.Detail, want) {
			t.Errorf("%q: %v, want %q", in, e, want)
		}
	}
}

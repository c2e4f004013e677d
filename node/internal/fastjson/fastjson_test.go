package fastjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

// enlarge replaces each ~ in s, so that short fuzz inputs reach largeInput.
func enlarge(s string) []byte {
	return []byte(strings.ReplaceAll(s, "~", strings.Repeat("x", largeInput)))
}

func FuzzDecodeMatchesTextDecode(f *testing.F) {
	for _, s := range []string{
		`{"action":"a","input":"~"}`, `{ "input" : {"a":["~",{"b":"}\"\\"}],"input":1} , "target":"t","context":{"input":"~"}}`,
		`{"input":"~","Input":1}`, `{"input":1,"INPUT":"~"}`, `{"input":"~","\u0069nput":2}`, `{"input":"~","input":null}`,
		`{"input":"~","unknown":1}`, `{"input":"~","action":1}`, `{"input":"~`, `{"input":["~",]}`, `{"input":"~"}{"input":1}`,
		`{"input":"~"1}`, `{"input":"~",}`, `{"description":"~","input":`, "{\"input\":\"~\xff\"}", `{"description":"~"}`, `["~"]`, `{"~"`,
		`{}`, `null`, `1`, ``, "\uFEFF{}", `{"after":[],"limit":null,"action":null}`, `{"after":["a",null,"\ud800\n"]}`, `{"after":null}`,
		`{"retry_policy":{"max_retries":0},"retry_policy":{"backoff":"fixed"}}`, `{"retry_policy":{"max_retries":1.0}}`, `{"limit":{"x":1}}`,
		`{"deadline":"2026-01-31T12:00:00Z","reversible":true,"lease_seconds":-1.5e2}`, `{"deadline":"soon"}`, `{"lease_seconds":1e999}`,
		`{"epoch":18446744073709551615,"no_retry":false,"result":null}`, `{"epoch":-0}`, `{"epoch":"1"}`, `{"no_retry":0}`,
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		compareDecoders[api.TaskSpec](t, enlarge(s))
		compareDecoders[[]api.TaskSpec](t, enlarge("["+s+" , "+s+"]"))
		compareDecoders[api.Settlement](t, enlarge(s))
		compareDecoders[api.Task](t, enlarge(s)) // it has embedded fields
	})
}

func compareDecoders[T any](t *testing.T, b []byte) {
	var got, want T
	gotErr, _ := errors.AsType[*api.Error](Decode(b, &got))
	wantErr := text.Decode(b, &want)
	if !reflect.DeepEqual(gotErr, wantErr) || !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %+v, %v; want %+v, %v", b, got, gotErr, want, wantErr)
	}
}

func TestLargeInputIsNotCopied(t *testing.T) {
	b := enlarge(`{"action":"a","input":{"text":"~"},"target":"t"}`)
	var s api.TaskSpec
	if err := Decode(b, &s); err != nil || &s.Input[0] != &b[bytes.Index(b, []byte(`{"text"`))] {
		t.Fatalf("the input went through encoding/json: %v", err)
	}
}

func FuzzEncodeMatchesMarshal(f *testing.F) {
	for _, s := range []string{`"~"`, " {\n\t\"a b\" : [ 1, \"~ <&> \\\" \\\\\" ] }\r", "\"~\u2028\u2029\u2027€\"", `{"a":"~"`, "\"~\xe2\"", `1`, `"~\u003c"`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		list := []api.Lease{{TaskID: "1", Input: enlarge(s), Context: enlarge(s)}, {TaskID: "2"}, {TaskID: "3", Input: enlarge(`["~"]`)}}
		for _, v := range []any{api.Leases{Tasks: list}, api.SettleVerdict{Next: &api.NextLeases{Tasks: list}}, api.SettleVerdict{}} {
			got, gotErr := Encode(nil, v)
			want, wantErr := json.Marshal(v)
			if (gotErr == nil) != (wantErr == nil) || !bytes.Equal(got, want) {
				t.Fatalf("got %s, %v\nwant %s, %v", got, gotErr, want, wantErr)
			}
		}
		if !bytes.Equal(list[0].Input, enlarge(s)) {
			t.Fatal("the caller's lease was modified")
		}
	})
}

func BenchmarkDecodeBatch(b *testing.B) {
	body := enlarge("[" + strings.Repeat(`{"action":"a","target":"t","idempotency_key":"key","input":{"text":"~~~~"}},`, 64) + "{}]")
	for name, decode := range map[string]func(any) bool{
		"fastjson": func(v any) bool { return Decode(body, v) == nil },
		"text":     func(v any) bool { return text.Decode(body, v) == nil },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if !decode(new([]api.TaskSpec)) {
					b.Fatal("the batch was rejected")
				}
			}
		})
	}
}

package web

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// enlarge replaces each ~ in s, so that short fuzz inputs reach largeInput.
func enlarge(s string) []byte {
	return []byte(strings.ReplaceAll(s, "~", strings.Repeat("x", largeInput)))
}

func FuzzDecodeTaskMatchesDecode(f *testing.F) {
	for _, s := range []string{
		`{"action":"a","input":"~"}`, `{ "input" : {"a":["~",{"b":"}\"\\"}],"input":1} , "target":"t","context":{"input":"~"}}`,
		`{"input":"~","Input":1}`, `{"input":1,"INPUT":"~"}`, `{"input":"~","\u0069nput":2}`, `{"input":"~","input":null}`,
		`{"input":"~","unknown":1}`, `{"input":"~","action":1}`, `{"input":"~`, `{"input":["~",]}`, `{"input":"~"}{"input":1}`,
		`{"input":"~"1}`, `{"input":"~",}`, `{"description":"~","input":`, "{\"input\":\"~\xff\"}", `{"description":"~"}`, `["~"]`, `{"~"`,
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		var got, want api.TaskSpec
		gotErr, wantErr := decodeTask(enlarge(s), &got), decode(enlarge(s), &want)
		if fmt.Sprint(gotErr) != fmt.Sprint(wantErr) || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v, %v\nwant %+v, %v", got, gotErr, want, wantErr)
		}
	})
}

func TestLargeInputIsNotCopied(t *testing.T) {
	b := enlarge(`{"action":"a","input":{"text":"~"},"target":"t"}`)
	var s api.TaskSpec
	if err := decodeTask(b, &s); err != nil || &s.Input[0] != &b[bytes.Index(b, []byte(`{"text"`))] {
		t.Fatalf("the input went through encoding/json: %v", err)
	}
}

func FuzzEncodeJSONMatchesMarshal(f *testing.F) {
	for _, s := range []string{`"~"`, " {\n\t\"a b\" : [ 1, \"~ <&> \\\" \\\\\" ] }\r", "\"~\u2028\u2029\u2027€\"", `{"a":"~"`, "\"~\xe2\"", `1`, `"~\u003c"`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		list := []api.Lease{{TaskID: "1", Input: enlarge(s), Context: enlarge(s)}, {TaskID: "2"}, {TaskID: "3", Input: enlarge(`["~"]`)}}
		for _, v := range []any{api.Leases{Tasks: list}, api.SettleVerdict{Next: &api.NextLeases{Tasks: list}}, api.SettleVerdict{}} {
			got, gotErr := encodeJSON(nil, v)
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

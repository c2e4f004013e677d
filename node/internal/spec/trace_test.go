package spec

import (
	"encoding/json"
	"strings"
	"testing"
)

const trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

// A task's context round-trips unchanged.
func TestTraceInContext(t *testing.T) {
	for _, own := range []string{"", "{}", `{ "a": 1}`, `{"traceparent":"mine"}`, `{"performs":{"command":["x"]},"b":"}"}`} {
		with := Traced(json.RawMessage(own), trace, "")
		got, back := Untraced(with)
		if !json.Valid(with) || got != trace || string(back) != own {
			t.Errorf("%s: %s gives %q and %s", own, with, got, back)
		}
		if same := Traced(json.RawMessage(own), "", "a=1"); string(same) != own {
			t.Errorf("%s without a trace is %s", own, same)
		}
		if got, back := Untraced(json.RawMessage(own)); got != "" || string(back) != own {
			t.Errorf("%s: %q, %s", own, got, back)
		}
	}
	if with := Traced(json.RawMessage(`[1]`), trace, "a=1"); string(with) != "[1]" {
		t.Errorf("a list is %s", with)
	}
	for _, bad := range []string{"", "x", trace + "0", "01" + trace[2:], "00-00000000000000000000000000000000-b7ad6b7169203331-01", "00-0AF7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"} {
		if IsTraceparent(bad) {
			t.Errorf("%q is one", bad)
		}
	}
}

func TestInvalidTracestateEntriesAreDropped(t *testing.T) {
	for in, want := range map[string]string{"a=1, b@c=x y ,,": "a=1,b@c=x y", `A=1,b,c=,d="x",e=é,f=2`: "f=2", "a=1,b=" + strings.Repeat("x", MaxTracestateBytes): "a=1"} {
		if got := CleanTracestate(in); got != want {
			t.Errorf("%.40q: got %q, want %q", in, got, want)
		}
	}
}

func FuzzTraceInContext(f *testing.F) {
	for _, own := range []string{"", "{}", `{"a":1}`, `{"quorate.tracestate":"a\"}"}`, `{"quorate.tracestate":"a=1" ,"b":2}`} {
		f.Add(own, "a=1,b=2")
		f.Add(own, "")
	}
	f.Fuzz(func(t *testing.T, own, state string) {
		if own != "" && (own[0] != '{' || !json.Valid([]byte(own))) {
			return
		}
		with := Traced(json.RawMessage(own), trace, state)
		parent, got, back := TraceOf(with)
		if !json.Valid(with) || parent != trace || len(back) > 0 && !json.Valid(back) {
			t.Fatalf("%s gives %q and %s", with, parent, back)
		}
		if want := CleanTracestate(state); want != "" && got != want {
			t.Errorf("%s: got tracestate %q, want %q", with, got, want)
		}
	})
}

package spec

import (
	"encoding/json"
	"testing"
)

const trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

// A task's context round-trips unchanged.
func TestTraceInContext(t *testing.T) {
	for _, own := range []string{"", "{}", `{ "a": 1}`, `{"traceparent":"mine"}`, `{"performs":{"command":["x"]},"b":"}"}`} {
		with := Traced(json.RawMessage(own), trace)
		got, back := Untraced(with)
		if !json.Valid(with) || got != trace || string(back) != own {
			t.Errorf("%s: %s gives %q and %s", own, with, got, back)
		}
		if same := Traced(json.RawMessage(own), ""); string(same) != own {
			t.Errorf("%s without a trace is %s", own, same)
		}
		if got, back := Untraced(json.RawMessage(own)); got != "" || string(back) != own {
			t.Errorf("%s: %q, %s", own, got, back)
		}
	}
	if with := Traced(json.RawMessage(`[1]`), trace); string(with) != "[1]" {
		t.Errorf("a list is %s", with)
	}
	for _, bad := range []string{"", "x", trace + "0", "01" + trace[2:], "00-00000000000000000000000000000000-b7ad6b7169203331-01", "00-0AF7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"} {
		if IsTraceparent(bad) {
			t.Errorf("%q is one", bad)
		}
	}
}

package execagent

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func completionOf(output string) *api.Settlement {
	return &api.Settlement{Verdict: api.VerdictComplete, Result: result(bytes.TrimSpace([]byte(output)))}
}

func TestCommonOutputNeedsNoFile(t *testing.T) {
	for _, output := range []string{"", "done\n", "two\n lines\n", "a < b\n", "12.50\n", "null\n", `{"a":["<b>&","\\u003c"]}` + "\n"} {
		if new(Agent).needsOriginal(&api.Lease{}, completionOf(output), []byte(output)) {
			t.Errorf("%q is stored as a file, want only its result", output)
		}
	}
}

func TestOriginalIsStoredOnlyWhereItChangesNoOutcome(t *testing.T) {
	for name, c := range map[string]struct {
		guarantee  string
		settlement *api.Settlement
		want       bool
	}{
		"completed":         {"", completionOf(" a"), true},
		"best effort":       {"best_effort", completionOf(" a"), true},
		"permanent failure": {"", &api.Settlement{Verdict: api.VerdictFail, NoRetry: true}, true},
		"other failure":     {"", &api.Settlement{Verdict: api.VerdictFail}, false},
		"released":          {"", &api.Settlement{Verdict: api.VerdictRelease}, false},
		"effect":            {"exactly_once", completionOf(" a"), false},
		"invalid result":    {"", completionOf("[\"\xff\"]"), false},
	} {
		if got := new(Agent).needsOriginal(&api.Lease{Guarantee: c.guarantee}, c.settlement, []byte(" a")); got != c.want {
			t.Errorf("%s: stored is %t, want %t", name, got, c.want)
		}
	}
}

// The agent predicts from its own result what task output prints from the node's encoding of it.
func FuzzFormatResultSurvivesTheNode(f *testing.F) {
	for _, output := range []string{`{"a": "<\u003c\\u003c\\<"}`, "[\"\u2028\"]", `"<"`, "a&b", "1e3"} {
		f.Add(output)
	}
	f.Fuzz(func(t *testing.T, output string) {
		sent := completionOf(output).Result
		if sent == nil {
			return
		}
		served, err := json.MarshalIndent(sent, "", "  ")
		if got, want := FormatResult(served), FormatResult(sent); got != want || err != nil {
			t.Errorf("%q: got %q, %v; want %q", output, got, err, want)
		}
	})
}

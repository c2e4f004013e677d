package client

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestSpareKeyReplacesOnlyAGeneratedKeyThatIsNotInDoubt(t *testing.T) {
	full := &api.Error{Code: "memory_full", Status: 507, Retry: api.RetryLater, SpareKey: "auto-spare"}
	late := &api.Error{Code: "memory_full", Status: 507, Retry: api.RetryLater, SpareKey: "auto-late"}
	unknown := &api.Error{Code: "outcome_unknown", Status: 504, Retry: api.RetrySameKey}
	for name, x := range map[string]struct {
		key      string
		script   []*api.Error
		replaced bool
	}{
		"generated": {"", []*api.Error{full}, true},
		"given":     {"auto-mine", []*api.Error{full}, false},
		"in doubt":  {"", []*api.Error{unknown, full}, false},
		"limit":     {"", append(slices.Repeat([]*api.Error{full}, maxSpareKeys), late), true},
	} {
		var requests atomic.Int32
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPost || r.Header.Get("X-Quorate-Actor") != "tester" {
				http.NotFound(w, r) // a health probe, or another test's client of a stopped node with this port
				return
			}
			body, _ := io.ReadAll(r.Body)
			v := api.SubmitVerdict{TaskID: string(body)}
			if n := int(requests.Add(1)); n <= len(x.script) {
				v.Error = x.script[n-1]
			}
			var response any = v
			if body[0] == '[' && v.Error != unknown {
				response = map[string]any{"tasks": []any{v}}
			} else if v.Error != nil {
				w.WriteHeader(v.Error.Status)
				response = v.Error
			}
			_ = json.NewEncoder(w).Encode(response)
		}))
		t.Cleanup(s.Close)
		c, spec := dial(t, 0, s.URL), api.TaskSpec{IdempotencyKey: x.key}
		one, err := c.Submit(t.Context(), spec)
		if err != nil || strings.Contains(one.TaskID, full.SpareKey) != x.replaced {
			t.Errorf("%s: Submit sent %s, %v; want the spare key: %t", name, one.TaskID, err, x.replaced)
		}
		requests.Store(0)
		many, err := c.SubmitBatch(t.Context(), []api.TaskSpec{spec})
		if err != nil || strings.Contains(many[0].TaskID, full.SpareKey) != x.replaced {
			t.Errorf("%s: SubmitBatch sent %v, %v; want the spare key: %t", name, many, err, x.replaced)
		}
	}
}

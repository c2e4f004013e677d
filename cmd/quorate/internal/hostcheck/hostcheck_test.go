//go:build unix

package hostcheck

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestRun(t *testing.T) {
	t.Setenv("QUORATE_TOKEN", "secret")
	for _, c := range []struct {
		check  api.BlueprintCheck
		passed bool
		detail string
	}{
		{api.BlueprintCheck{Run: `test -z "$QUORATE_TOKEN"`}, true, ""},
		{api.BlueprintCheck{Run: "echo no model >&2; exit 3"}, false, "exit status 3: no model"},
		{api.BlueprintCheck{Run: "echo 41", Expect: "42"}, false, `does not contain "42"`},
		{api.BlueprintCheck{Run: "yes | head -c 3000000; echo 42", Expect: "42"}, true, ""},
		{api.BlueprintCheck{Run: "echo warming up; echo 12.5", Metric: api.MetricTokensPerSec}, true, "tokens_per_sec 12.5"},
		{api.BlueprintCheck{Run: "echo NaN", Metric: api.MetricTokensPerSec}, false, "positive number"},
		{api.BlueprintCheck{Run: "sleep 600 & wait", Seconds: 0.05}, false, "timed out after 50ms"},
	} {
		if got := Run(t.Context(), &c.check); got.Passed != c.passed || !strings.Contains(got.Detail, c.detail) {
			t.Errorf("%s: %+v", c.check.Run, got)
		}
	}
}

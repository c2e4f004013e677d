package sites

import (
	"testing"

	"github.com/quorate/quorate/node/internal/cluster/route"
)

func TestCopyHasEscapesUnlessTheyExceedTheLimit(t *testing.T) {
	const escaped = `"a \u0026 b"`
	s := &Service{r: &route.Router{}}
	s.r.MaxPayloadBytes = len(escaped)
	for value, want := range map[string]string{`"a & b"`: escaped, escaped: escaped, `"a & bc"`: `"a & bc"`, "": ""} {
		if got := s.escapedIfItFits([]byte(value)); string(got) != want {
			t.Errorf("%s: got %s, want %s", value, got, want)
		}
	}
}

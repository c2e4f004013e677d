package cutoff

import (
	"maps"
	"testing"
)

func TestParseRejectsMalformedCutoffs(t *testing.T) {
	for _, s := range []string{"", "1", "1:", ":1", "1:2,", "1:2,1:3", "-1:2", "4294967296:1", "1:2:3"} {
		if c, ok := Parse(s); ok {
			t.Errorf("Parse(%q) = %v", s, c)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("0:812,3:77")
	f.Fuzz(func(t *testing.T, s string) {
		c, ok := Parse(s)
		if again, _ := Parse(c.String()); ok && !maps.Equal(c, again) {
			t.Fatalf("%q parses as %v, and then as %v", s, c, again)
		}
	})
}

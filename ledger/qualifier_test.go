package ledger

import (
	"slices"
	"testing"
)

func TestActionQualifiers(t *testing.T) {
	for action, want := range map[string][]string{
		"deploy": nil, "deployer": nil, "@deploy": nil,
		"deploy@": {"deploy"}, "deploy@small": {"deploy"}, "deploy@smaller": {"deploy"},
		"deploy@small@gpu": {"deploy@small", "deploy"}, "@deploy@small": {"@deploy"},
	} {
		if got := CoveringActions(action); !slices.Equal(got, want) {
			t.Errorf("CoveringActions(%q) = %q, want %q", action, got, want)
		}
		for _, name := range []string{"", "deploy", "deploy@small", "@deploy"} {
			covers := name == action || slices.Contains(want, name)
			if ActionCovers(name, action) != covers {
				t.Errorf("%q covers %q: want %t", name, action, covers)
			}
		}
	}
}

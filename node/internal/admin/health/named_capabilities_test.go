package health

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestNamedCapabilities(t *testing.T) {
	var n capabilityLabels
	labels := map[string]int{}
	for i := range 4 * namedActions {
		for k := range 4 * NamedTargets {
			labels[n.label(fmt.Sprintf("a%d:t%d", i, k))]++
		}
	}
	if len(labels) != namedActions*(NamedTargets+1)+1 || labels["*:*"] != 3*namedActions*4*NamedTargets || n.label("a0:t0") != "a0:t0" {
		t.Errorf("%d labels, *:* for %d", len(labels), labels["*:*"])
	}
	if l := (&capabilityLabels{}).label("a:\x00\xff"); strings.Contains(l, "\x00") || !utf8.ValidString(l) {
		t.Errorf("%q", l)
	}
}

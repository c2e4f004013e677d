package compliance

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api/cmdpattern"
)

func TestPackCarriesCommandPatterns(t *testing.T) {
	const head = "pack: tools\nversion: 1\ncommands:\n"
	p, err := Parse([]byte(head + "  - {match: make ship, verb: deploy}\n  - {match: make deploy-docs, exempt: true}\n"))
	if err != nil || len(p.Commands) != 2 || !p.NeedsFormat3() {
		t.Fatalf("%+v, %v", p, err)
	}
	for entries, want := range map[string]string{
		"":                                      "0 rules",
		"  - {match: make ship}\n":              "command pattern 1: set verb",
		"  - {match: ^make, verb: deploy}\n":    "regular expression",
		"  - {match: make, action: deploy}\n":   "action",
		"  - {match: make, verb: 'deploy:x'}\n": "without a target",
		strings.Repeat("  - {match: make, verb: x}\n", cmdpattern.MaxPatterns+1): "the limit is 256",
	} {
		if _, err := Parse([]byte(head + entries)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: %v, want %q", entries, err, want)
		}
	}
}

package restore

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// guideWording has the one difference: the guide names no ledger format, and links to its upgrade notes instead.
var guideWording = strings.NewReplacer("before format 9 (version 0.6.0)", "before the [upgrade to 0.6.0](../reference/upgrade-format-9.md) was complete")

func TestGuideHasTheChecklist(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/operate/backup.md")
	if err != nil {
		t.Fatal(err)
	}
	var steps strings.Builder
	for i, step := range checklist("backup") {
		fmt.Fprintf(&steps, "%d. %s\n", i+1, guideWording.Replace(step))
	}
	if !strings.Contains(string(page), "\n\n"+steps.String()+"\n") {
		t.Errorf("docs/operate/backup.md differs from the checklist, want these steps:\n%s", &steps)
	}
}

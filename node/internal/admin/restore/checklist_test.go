package restore

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/quorate/quorate/docs"
)

func TestGuideHasTheChecklist(t *testing.T) {
	page, err := fs.ReadFile(docs.Pages, "operate/backup.md")
	if err != nil {
		t.Fatal(err)
	}
	var steps strings.Builder
	for i, step := range checklist("backup") {
		fmt.Fprintf(&steps, "%d. %s\n", i+1, step)
	}
	if !strings.Contains(string(page), "\n\n"+steps.String()+"\n") {
		t.Errorf("docs/operate/backup.md differs from the checklist, want these steps:\n%s", &steps)
	}
}

//go:build e2e

package proc

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestContainedPanicFailsTheTest(t *testing.T) {
	c, err := New(Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(c.Node("n2").Log(), []byte("level=ERROR msg=\"contained a panic\" site=dispatch\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if got := fmt.Sprint(recover()); !strings.Contains(got, "node n2") || !strings.Contains(got, "site=dispatch") {
			t.Errorf("Close panicked with %q, want the node and its log record", got)
		}
	}()
	c.Close()
}

//go:build e2e

package interop

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
)

// Backups and verification need no token on any node's admin socket, and work in a pipeline.
func TestBackupOverTheSocket(t *testing.T) {
	need(t, "bash", "gzip")
	c := start(t, proc.Config{Secure: true})
	for _, n := range c.Nodes() {
		out, err := run(t, []string{"Q=" + *binary, "HOME=" + c.Dir()}, "bash", "-c", `set -o pipefail; "$Q" backup - "$0" | gzip | gunzip | "$Q" backup verify -`, socket(n))
		if err != nil || !strings.Contains(out, "standard input is intact") {
			t.Errorf("%s: %v: %s", n.ID, err, out)
		}
	}
	dir := t.TempDir()
	c.admin("backup", dir)
	files, err := os.ReadDir(dir)
	if err != nil || len(files) != 1 {
		t.Fatal(files, err)
	}
	c.cli("backup", "verify", filepath.Join(dir, files[0].Name()))
	if _, errs, err := c.try("", "backup", "verify", "-"); err == nil || !strings.Contains(errs, "it is empty") {
		t.Errorf("empty input: %v: %s", err, errs)
	}
	if out, _, _ := c.try("", "doctor", socket(c.Nodes()[0])); !strings.Contains(out, files[0].Name()) {
		t.Errorf("doctor:\n%s", out)
	}
	c.Nodes()[2].Kill()
	out, errs, err := c.try("", "ledger", "verify", "--all", "--patience", "1s", socket(c.Nodes()[0]))
	if err == nil || !strings.Contains(out, c.Nodes()[1].ID) || !strings.Contains(errs, "no response from "+c.Nodes()[2].ID) {
		t.Errorf("with a node down: %v\n%s%s", err, out, errs)
	}
}

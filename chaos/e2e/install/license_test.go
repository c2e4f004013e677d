//go:build e2e

package install

import (
	"archive/zip"
	"bytes"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

// Each SDK has a copy of the licence, because pip and npm pack only the SDK's own directory.
func TestWheelContainsTheLicense(t *testing.T) {
	t.Parallel()
	need(t, "python3", "-c", "import pip, tomllib")
	wheel, err := zip.OpenReader(buildWheel(t, copySource(t, pythonSDK)))
	must(t, err)
	defer wheel.Close()
	got, err := fs.ReadFile(wheel, "quorate-"+currentVersion(t)+".dist-info/LICENSE")
	must(t, err)
	if !bytes.Equal(got, read(t, root, "LICENSE")) {
		t.Errorf("the wheel's licence differs; copy LICENSE to %s", pythonSDK)
	}
}

func TestNpmPackageContainsTheLicense(t *testing.T) {
	t.Parallel()
	need(t, "npm", "--version")
	dir := filepath.Join(copySource(t, typescriptSDK), typescriptSDK)
	run(t, dir, "npm", "pkg", "delete", "scripts.prepare") // the list of files needs no compiler
	if files := run(t, dir, "npm", "pack", "--dry-run", "--json", "--offline"); !strings.Contains(files, `"LICENSE"`) {
		t.Fatalf("the package has no LICENSE:\n%s", files)
	}
	if !bytes.Equal(read(t, dir, "LICENSE"), read(t, root, "LICENSE")) {
		t.Errorf("the package's licence differs; copy LICENSE to %s", typescriptSDK)
	}
}

//go:build e2e

package install

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"testing"
)

// npm installs a Git URL from the package.json in the repository's root, so that file must describe the SDK.
func TestRootPackageMirrorsTheSDK(t *testing.T) {
	var got, want map[string]any
	must(t, json.Unmarshal(bytes.ReplaceAll(read(t, root, "package.json"), []byte(typescriptSDK+"/"), nil), &got))
	must(t, json.Unmarshal(read(t, root, typescriptSDK, "package.json"), &want))
	for _, key := range []string{"//", "scripts"} {
		delete(got, key)
		delete(want, key)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("package.json differs from that of %s:\ngot  %v\nwant %v", typescriptSDK, got, want)
	}
}

// npm builds the package, for which it needs the TypeScript compiler from its cache or its registry.
func TestNpmInstallsAGitURL(t *testing.T) {
	t.Parallel()
	need(t, filepath.Join(root, typescriptSDK, "node_modules/.bin/tsc"), "--version")
	url := commit(t, copySource(t, "."))
	dir := t.TempDir()
	write(t, filepath.Join(dir, "package.json"), []byte(`{"type":"module"}`))
	run(t, dir, "npm", "install", "--prefer-offline", "--no-audit", "--no-fund", url)

	const program = `import { App } from "quorate"; import "quorate/testing"; console.log(typeof App.prototype.task)`
	if got := run(t, dir, "node", "--input-type=module", "--eval", program); got != "function" {
		t.Errorf("App.task is %q, want a function", got)
	}
	installed := filepath.Join(dir, "node_modules/quorate")
	var manifest struct{ Exports map[string]any }
	must(t, json.Unmarshal(read(t, installed, "package.json"), &manifest))
	for name, export := range manifest.Exports {
		files, _ := export.(map[string]any)
		for condition, file := range files {
			if _, err := os.Stat(filepath.Join(installed, file.(string))); err != nil {
				t.Errorf("export %s, %s: %v", name, condition, err)
			}
		}
	}
	for _, unwanted := range []string{"quorate/go.mod", "quorate/node/node.go", "typescript"} {
		if _, err := os.Stat(filepath.Join(dir, "node_modules", unwanted)); err == nil {
			t.Errorf("%s was installed, want only the compiled SDK", unwanted)
		}
	}
}

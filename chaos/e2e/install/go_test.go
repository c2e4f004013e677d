//go:build e2e

package install

import (
	"bytes"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"

	"github.com/quorate/quorate/chaos/internal/releases"
)

var goInstall = flag.Bool("go-install", false, "run go install, which compiles the module again")

// This test checks the preconditions of `go install MODULE/cmd/quorate@VERSION` without compiling.
func TestModuleZipHasTheWholeProgram(t *testing.T) {
	t.Parallel()
	mod, err := modfile.Parse("go.mod", read(t, root, "go.mod"), nil)
	must(t, err)
	if len(mod.Replace)+len(mod.Exclude) > 0 {
		t.Error("go.mod has a replace or exclude directive, which go install rejects")
	}
	source := copySource(t, ".")
	files, err := zip.CheckDir(source)
	must(t, err)
	const format = `{{range .GoFiles}}{{$.ImportPath}}/{{println .}}{{end}}{{range .EmbedFiles}}{{$.ImportPath}}/{{println .}}{{end}}`
	checked := 0
	for line := range strings.SplitSeq(run(t, root, "go", "list", "-buildvcs=false", "-deps", "-f", format, "./cmd/quorate"), "\n") {
		if name, ours := strings.CutPrefix(line, releases.Module+"/"); ours {
			checked++
			if !slices.Contains(files.Valid, filepath.Join(source, name)) {
				t.Errorf("the binary needs %s, which the module zip omits", name)
			}
		}
	}
	if checked == 0 {
		t.Error("go list found no file of the module")
	}
}

func TestGoInstall(t *testing.T) {
	if !*goInstall {
		t.Skip("needs -go-install") // takes minutes
	}
	source := copySource(t, ".")
	commit(t, source)
	revision := git(t, source, "rev-parse", "HEAD")[:12]
	version := "v" + currentVersion(t)
	t.Run("clone", func(t *testing.T) {
		checkInstall(t, source, version+"+"+revision, "-buildvcs=true", "./cmd/quorate")
	})
	t.Run("without VCS data", func(t *testing.T) {
		checkInstall(t, source, version, "-buildvcs=false", "./cmd/quorate")
	})
	t.Run("module proxy", func(t *testing.T) {
		m := module.Version{Path: releases.Module, Version: "v0.0.0-20260101000000-" + revision}
		// The user's module cache serves the dependencies, and must not receive this made-up version.
		run(t, source, "go", "mod", "graph") // downloads the go.mod files that a build in a clone does not need
		downloads := filepath.Join(run(t, source, "go", "env", "GOMODCACHE"), "cache/download")
		t.Setenv("GOPROXY", "file://"+writeProxy(t, source, m)+",file://"+downloads)
		t.Setenv("GONOPROXY", "none")
		t.Setenv("GOSUMDB", "off")
		t.Setenv("GOMODCACHE", t.TempDir())
		checkInstall(t, t.TempDir(), version+"+"+revision, "-modcacherw", m.Path+"/cmd/quorate@"+m.Version)
	})
}

// writeProxy returns a directory that serves the source as one version of a module.
func writeProxy(t *testing.T, source string, m module.Version) string {
	t.Helper()
	var archive bytes.Buffer
	must(t, zip.CreateFromDir(&archive, m, source))
	dir := t.TempDir()
	for name, content := range map[string][]byte{
		"list":              []byte(m.Version + "\n"),
		m.Version + ".info": fmt.Appendf(nil, `{"Version":%q}`, m.Version),
		m.Version + ".mod":  read(t, source, "go.mod"),
		m.Version + ".zip":  archive.Bytes(),
	} {
		write(t, filepath.Join(dir, m.Path, "@v", name), content)
	}
	return dir
}

// checkInstall runs go install in dir, and checks the binary's version and its embedded manual. With
// -trimpath, the build cache ignores the temporary directories.
func checkInstall(t *testing.T, dir, version string, args ...string) {
	t.Helper()
	bin := t.TempDir()
	t.Setenv("GOBIN", bin)
	run(t, dir, append([]string{"go", "install", "-trimpath"}, args...)...)
	quorate := filepath.Join(bin, "quorate")
	if got := run(t, bin, quorate, "version"); got != "quorate "+version {
		t.Errorf("version: got %q, want %s", got, version)
	}
	if page := run(t, bin, quorate, "help", "errors"); !strings.Contains(page, "stale_lease") {
		t.Errorf("the manual's page of errors lacks stale_lease:\n%s", page)
	}
}

//go:build e2e

package install

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/mod/semver"
)

const pyproject = pythonSDK + "/pyproject.toml"

// versionPatterns finds the version in each file that states it.
var versionPatterns = map[string]string{
	"node/version.go":                                  `const sourceVersion = "(.*)"`,
	pyproject:                                          `(?m)^version = "(.*)"`,
	"package.json":                                     `"version": "(.*)"`,
	typescriptSDK + "/package.json":                    `"version": "(.*)"`,
	typescriptSDK + "/package-lock.json":               `"version": "(.*)"`,
	"bench/durable/package-lock.json":                  `/quorate": \{\s+"version": "(.*)"`,
	"node/client/typescript/clients/package-lock.json": `/quorate": \{\s+"version": "(.*)"`,
	"bench/sdk/package-lock.json":                      `/quorate": \{\s+"version": "(.*)"`,
}

func versionIn(t *testing.T, source, file string) string {
	t.Helper()
	match := regexp.MustCompile(versionPatterns[file]).FindSubmatch(read(t, source, file))
	if match == nil {
		t.Fatalf("%s has no version", file)
	}
	return string(match[1])
}

func currentVersion(t *testing.T) string { return versionIn(t, root, "node/version.go") }

func TestVersionsAgree(t *testing.T) {
	want := currentVersion(t)
	if !regexp.MustCompile(`^\d+\.\d+\.\d+$`).MatchString(want) {
		t.Errorf("version %q: want MAJOR.MINOR.PATCH, which pip, npm, Go and dpkg sort alike", want)
	}
	for file := range versionPatterns {
		if got := versionIn(t, root, file); got != want {
			t.Errorf("%s has version %s, but node/version.go has %s", file, got, want)
		}
	}
}

func TestVersionIsAboveTheLatestRelease(t *testing.T) {
	t.Parallel()
	released := versionIn(t, latestRelease.Source(t), pyproject)
	if now := currentVersion(t); semver.Compare("v"+now, "v"+released) <= 0 {
		t.Errorf("version %s is not above %s of release %s, so pip would not upgrade: raise it", now, released, latestRelease.Commit)
	}
}

func TestDebianVersionsRise(t *testing.T) {
	t.Parallel()
	need(t, "dpkg", "--version")
	dir := copySource(t, "package/version.sh", "node/version.go")
	commit(t, dir)
	script := dir + "/package/version.sh"
	// Until e3ee4be, packages had the version 0~DATE.COMMIT.
	rising := []string{"0~99991231235959.e3ee4be", versionIn(t, latestRelease.Source(t), pyproject), run(t, dir, "sh", script)}
	for _, suffix := range []string{"-rc.1", ""} {
		git(t, dir, "tag", "v"+currentVersion(t)+suffix)
		rising = append(rising, run(t, dir, "sh", script))
		git(t, dir, "commit", "--allow-empty", "-m", "Continue")
	}
	for i, version := range rising[1:] {
		run(t, dir, "dpkg", "--compare-versions", rising[i], "lt", version)
	}
	git(t, dir, "tag", "v0.0.1")
	if out, err := exec.Command("sh", script).CombinedOutput(); err == nil || !strings.Contains(string(out), "does not match") {
		t.Errorf("a tag of another version: %s, %v; want a rejection", out, err)
	}
}

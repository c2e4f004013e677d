//go:build e2e

package applications

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
)

// TestReleasedSuites runs each release's own SDK tests against the current SDKs and server.
func TestReleasedSuites(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the SDKs of earlier releases")
	}
	t.Parallel()
	binary := currentBinary(t)
	for _, release := range sdkReleases {
		t.Run(subtestName(release), func(t *testing.T) {
			clients := filepath.Join(release.Source(t), "node/client")
			var goFlags []string
			if release.Format < ledger.Format5 { // later releases run every test
				skipSupersededPythonTests(t, clients+"/python/tests")
				goFlags = []string{"-skip", supersededGoTests}
			}
			if release.Format == ledger.Format7 {
				dropSupersededStreamCases(t, clients)
			}
			renamePrivatePythonModules(t, clients+"/python")
			t.Run("python", func(t *testing.T) { runPythonSuite(t, binary, clients+"/python/tests") })
			t.Run("typescript", func(t *testing.T) { runTypeScriptSuite(t, binary, clients+"/typescript/quorate") })
			t.Run("go", func(t *testing.T) { runGoSuite(t, clients+"/durable", goFlags) })
		})
	}
}

// supersededGoTests expect a step's Timeout to be an error, and a mismatch to fail its task instead of waiting.
const supersededGoTests = `^TestMisplacedOptions$|^TestFatalErrorsCannotBeIgnored$/^(step_differs|invalid_value)$`

// skipSupersededPythonTests disables the tests in a release's copy that expect a mismatch to fail its task instead of waiting.
func skipSupersededPythonTests(t *testing.T, dir string) {
	superseded := regexp.MustCompile(`def (test_a_proven_swap_fails|test_a_losing_question_is_withdrawn_and_keeps_its_text)\(`)
	for _, file := range filesOf(t, dir+"/test_*.py") {
		source, err := os.ReadFile(file)
		must(t, err)
		must(t, os.WriteFile(file, superseded.ReplaceAll(source, []byte("def superseded_$1(")), 0o600))
	}
}

// dropSupersededStreamCases removes the cases from a copy of 0.4.0 that expect a stream to fail in an outage after its first text.
func dropSupersededStreamCases(t *testing.T, clients string) {
	for _, superseded := range []struct{ file, text string }{
		{"durable/durabletest/classification_test.go", `"outage after text":       {"Hi", client.Outage(nil), nil, 6},`},
		{"durable/durabletest/classification_test.go", `"rate limit after text":   {"Hi", responseError(429, ""), nil, 6},`},
		{"python/tests/test_outage_options.py", `, lambda: HTTPError("", 429, "slow", {"Retry-After": "9"}, None)`},
		{"typescript/quorate/test/step-limits.test.mjs", `"a broken connection": refused, "a rate limit": http(429, "120"), `},
	} {
		file := filepath.Join(clients, superseded.file)
		source, err := os.ReadFile(file)
		must(t, err)
		before, after, found := strings.Cut(string(source), superseded.text)
		if !found {
			t.Fatalf("%s lacks the case %s", superseded.file, superseded.text)
		}
		must(t, os.WriteFile(file, []byte(before+after), 0o600))
	}
}

// filesOf returns the files that match a pattern. There must be one, so that a suite cannot pass by being empty.
func filesOf(t *testing.T, pattern string) []string {
	files, err := filepath.Glob(pattern)
	if len(files) == 0 {
		t.Fatalf("no file matches %s (%v)", pattern, err)
	}
	return files
}

// pythonProcesses share a Python suite, each with its own cluster, because its tests mostly wait.
const pythonProcesses = 3

// runPythonSuite runs the tests in dir, except those that need an agent framework.
func runPythonSuite(t *testing.T, binary, dir string) {
	python := findPython(t)
	groups := map[int][]string{}
	for i, file := range filesOf(t, dir+"/test_*.py") {
		if module := strings.TrimSuffix(filepath.Base(file), ".py"); module != "test_frameworks" {
			groups[i%pythonProcesses] = append(groups[i%pythonProcesses], module)
		}
	}
	for i, modules := range groups {
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			t.Parallel()
			runPythonTests(t, python, binary, dir, modules...)
		})
	}
}

// runTypeScriptSuite compiles the current SDK into a released project, whose tests import ../dist.
func runTypeScriptSuite(t *testing.T, binary, project string) {
	compileTypeScriptSDK(t, checkout, filepath.Join(project, "dist"))
	renamePrivateTypeScriptModules(t, project)
	argv := slices.Concat([]string{"node", "--test"}, filesOf(t, project+"/test/*.test.mjs"))
	run(t, project, []string{"QUORATE_BINARY=" + binary, "HOME=" + t.TempDir()}, argv...)
}

// runGoSuite replaces the tests of the current SDK with released ones. An overlay lets it use the build cache.
func runGoSuite(t *testing.T, released string, flags []string) {
	current := absolute(t, checkout+"/node/client/durable")
	replace := map[string]string{}
	for _, pattern := range []string{"/*_test.go", "/*/*_test.go"} {
		for _, file := range filesOf(t, current+pattern) {
			replace[file] = ""
		}
		for _, file := range filesOf(t, released+pattern) {
			replace[current+strings.TrimPrefix(file, released)] = file
		}
	}
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	must(t, os.WriteFile(overlay, encode(map[string]any{"Replace": replace}), 0o600))
	run(t, current, nil, slices.Concat([]string{"go", "test", "-tags=integration", "-vet=off", "-overlay", overlay}, flags, []string{"./..."})...)
}

package tidy

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// appConstructor matches the creation of an app in any SDK, with up to two levels of nested calls.
	appConstructor = regexp.MustCompile(`(= (quorate\.|new )?App|durable\.New)\(([^()]|\(([^()]|\([^()]*\))*\))*\)`)
	outageWait     = regexp.MustCompile(`(?i)outage_?wait`)
)

// exampleSources are the files beside the manual from which users copy an application.
var exampleSources = []string{
	"docs/examples/go/*/main.go",
	"docs/examples/python/*.py",
	"docs/examples/typescript/*.ts",
	"cmd/embedded-example/main.go",
	"node/client/durable/doc.go",
	"node/client/python/quorate/__init__.py",
	"node/client/typescript/quorate/src/index.ts",
	"node/client/typescript/frameworks/examples/*.ts",
}

func appsWithoutOutageWait(text string) []string {
	return slices.DeleteFunc(appConstructor.FindAllString(text, -1), outageWait.MatchString)
}

func TestExamplesSetTheOutageWait(t *testing.T) {
	texts := writtenPages(t)
	for _, pattern := range exampleSources {
		files, err := filepath.Glob(filepath.Join(root, pattern))
		if len(files) == 0 {
			t.Errorf("no file matches %s (%v)", pattern, err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			texts[strings.TrimPrefix(file, root+string(filepath.Separator))] = string(text)
		}
	}
	for name, text := range texts {
		for _, app := range appsWithoutOutageWait(text) {
			t.Errorf("%s: %q has no outage wait; set it on the app, as docs/develop/retries.md does", name, app)
		}
	}
}

func TestAppWithoutOutageWaitIsFound(t *testing.T) {
	for source, want := range map[string]int{
		`app = quorate.App()  # outage_wait`:                      1,
		`const app = new App({ middleware: [tracing(get())] });`:  1,
		`app, err := durable.New(durable.Config{Strict: true})`:   1,
		"app = App(\nmiddleware=[Tracing()],\noutage_wait='1m')":  0,
		`durable.New(durable.Config{OutageWait: 10*time.Minute})`: 0,
	} {
		if got := appsWithoutOutageWait(source); len(got) != want {
			t.Errorf("%s: got %q, want %d findings", source, got, want)
		}
	}
}

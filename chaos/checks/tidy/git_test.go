package tidy

import (
	"fmt"
	"regexp"
	"testing"
)

var runsGit = regexp.MustCompile(`exec\.Command(Context)?\(([^,]+, )?"git"`)

func TestOnePackageRunsGit(t *testing.T) { report(t, gitRunners(load(t, root))) }

// gitRunners finds code that runs git without the shared handling of its environment, timeouts and secrets.
func gitRunners(tr *tree) (found []finding) {
	const runner = "cmd/quorate/internal/git"
	for _, f := range tr.files {
		if !f.test() && !within(f.dir(), "chaos") && f.dir() != runner && runsGit.Match(f.source) {
			found = append(found, finding{text: fmt.Sprintf("%s runs git; use package %s", f.name, runner)})
		}
	}
	return found
}

//go:build unix

package connect

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
)

func TestProjectLinksStayInTheProject(t *testing.T) {
	home, project := t.TempDir(), t.TempDir()
	for dir, want := range map[string]bool{home: false, project: true} {
		target := filepath.Join(dir, "settings.json")
		link := filepath.Join(project, filepath.Base(dir)+".json")
		if err := errors.Join(os.WriteFile(target, nil, 0o600), os.Symlink(target, link)); err != nil {
			t.Fatal(err)
		}
		if err := writable(home, project, link); (err == nil) != want {
			t.Errorf("a link to %s: %v, want writable = %t", target, err, want)
		}
	}
}

func TestReadOnlyFileWithOldEntriesIsSkipped(t *testing.T) {
	home := t.TempDir()
	t.Setenv("CLAUDE_CONFIG_DIR", home)
	file := func(command string) coding.File { return coding.Agents[0].Files(home, "", command, coding.Models{})[0] }
	old := planFile(home, "", file("/old/quorate"), "", nil)
	if err := os.WriteFile(old.Path, old.planned, 0o400); err != nil {
		t.Fatal(err)
	}
	login := &logins.Agent{Changes: []logins.Change{{Path: old.Path, SHA256: digest(old.planned)}}}
	for command, want := range map[string]bool{"/old/quorate": false, "/new/quorate": true} {
		if p := planFile(home, "", file(command), "", login); (p.problem != nil) != want {
			t.Errorf("%s: %v, want skipped = %t", command, p.problem, want)
		}
	}
}

func TestResultNamesMissingHooks(t *testing.T) {
	p := agentPlan{Agent: coding.Agents[0], login: &logins.Agent{}, missingDependency: true}
	var out strings.Builder
	p.showResult(&out)
	if !strings.Contains(out.String(), "without hooks") {
		t.Errorf("the result is %q, want the missing hooks in it", &out)
	}
}

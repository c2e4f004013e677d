//go:build e2e

package crew

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/node/api/backlog"
)

func TestOpenSavesAPersonsChanges(t *testing.T) {
	script := filepath.Join(t.TempDir(), "shell")
	if err := os.WriteFile(script, []byte("#!/bin/sh\necho person >> file\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SHELL", script)
	f := serialFixture(t)
	f.agent("a", 1, f.obey)
	id := f.add("echo agent > file; echo 'Go on?'")
	f.run()
	task, err := f.Client.Task(t.Context(), id, 0)
	f.must(err)
	_, err = Open(t.Context(), f.Repo, &task, true)
	f.must(err)
	f.reply(id, "Yes")
	f.run()
	f.expectItem(id, backlog.Merged, "")
	f.expect("git show night:file", "agent\nperson")
}

func TestOpenHasTheTasksStash(t *testing.T) {
	const lines = `#!/bin/sh -e
printf %s "$GIT_EXEC_PATH" > "$0.exec-path"
export GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@example.com GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@example.com
echo person >> file
git stash -q
(
	PATH=${PATH#*:} # as after a login shell
	git merge -q --no-ff --no-edit $(git commit-tree -p HEAD -m side 'HEAD^{tree}')
)
git stash pop -q
echo restored >> file
`
	script := filepath.Join(t.TempDir(), "shell")
	if err := os.WriteFile(script, []byte(lines), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SHELL", script)
	t.Setenv("TMPDIR", t.TempDir())
	f := serialFixture(t)
	f.agent("a", 1, f.obey)
	id := f.add("echo agent > file; echo 'Go on?'")
	f.run()
	task, err := f.Client.Task(t.Context(), id, 0)
	f.must(err)
	branch, err := Open(t.Context(), f.Repo, &task, true)
	f.must(err)
	f.expect("git show "+branch+":file", "agent\nperson\nrestored")

	// A tmux that outlives the shell must still find git's programs, also after another shell and without the worktree.
	execPath, err := os.ReadFile(script + ".exec-path")
	f.must(err)
	t.Setenv("GIT_EXEC_PATH", string(execPath))
	_, err = Open(t.Context(), f.Repo, &task, true)
	f.must(err)
	f.expect(`rm -r "$(git rev-parse --git-common-dir)/worktrees"; GIT_EXEC_PATH='`+string(execPath)+"' git submodule status && echo found", "found")
}

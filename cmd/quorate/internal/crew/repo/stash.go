package repo

// Linked worktrees share refs/stash, so one agent could pop the work of another, or the user's. Git has no
// setting that names another ref. While an agent runs, two mechanisms therefore apply to git stash, and only to it:
//
//   - Isolation: The agent's PATH and GIT_EXEC_PATH lead to git.sh, which passes git stash to git-stash.sh. That
//     script runs it with a git directory that has its own refs. git.sh also points revisions such as
//     stash@{0} at a copy of that ref. Git searches GIT_EXEC_PATH first for hooks,
//     aliases and its own subcommands, such as those of --autostash, so these are isolated even in a login shell.
//   - Refusal: A command that bypasses the scripts reads an invalid value of stash.showStat, and exits before it
//     does anything. No other command parses that setting. The repository's configuration includes it for this
//     worktree only, so it does not depend on the environment. A reference-transaction hook could not replace it,
//     because git stash apply updates no ref, and git stash pop changes the files before it updates one.
//
// The file with that setting is written last and deleted first: the stash is complete whenever the file exists.

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/git"
)

var (
	//go:embed git.sh
	gitScript string
	//go:embed git-stash.sh
	stashScript string
)

const (
	// configTries and configRetry bound the wait for another process's lock on the repository's configuration.
	configTries = 20
	configRetry = 50 * time.Millisecond
)

// Isolate gives the worktree an empty stash of its own, until the next EndIsolation, Save or Checkout. See [Tree.AgentEnv].
func (t *Tree) Isolate(ctx context.Context) error { return t.isolate(ctx, nil) }

// AgentEnv returns env with the variables that lead git stash to the isolated worktree's own stash.
func (t *Tree) AgentEnv(env []string) []string { return withScripts(env, t.scripts) }

func withScripts(env []string, scripts string) []string {
	first := filepath.Join(scripts, pathDirName)
	path := first
	for _, v := range env {
		if rest, ok := strings.CutPrefix(v, "PATH="); ok {
			path = first + string(os.PathListSeparator) + rest
		}
	}
	return append(env, "PATH="+path, "GIT_EXEC_PATH="+scripts)
}

// isolate is like Isolate, but fills the stash with the entries, oldest first.
func (t *Tree) isolate(ctx context.Context, stash []Stash) error {
	gitDir := t.gitDir(ctx)
	if gitDir == "" {
		return ErrDamaged
	}
	if err := t.rejoin(ctx, gitDir); err != nil {
		return err
	}
	dir := filepath.Join(gitDir, git.StashDir)
	var err error
	if t.scripts, err = createScriptsDir(dir); err != nil {
		return err
	}
	if err := errors.Join(t.writeScripts(ctx, gitDir), t.createStash(ctx, dir, stash)); err != nil {
		return err
	}
	if err := t.repo.configure(ctx, includeSection(gitDir)+".path", "worktrees/"+filepath.Base(gitDir)+"/"+git.StashRefusal); err != nil {
		return err
	}
	advice := "git stash is refused here, because worktrees share it; for a stash of your own, run " + t.scripts + "/git stash"
	return replaceFile(filepath.Join(gitDir, git.StashRefusal), "[stash]\nshowStat = "+configString(advice)+"\n", 0o644)
}

// includeSection names the section of the repository's configuration that applies to one worktree.
func includeSection(gitDir string) string {
	return "includeIf.gitdir:./worktrees/" + filepath.Base(gitDir)
}

// mirrorRef is a copy of a worktree's stash, for revisions such as stash@{0}. Each worktree has its own refs/worktree.
const mirrorRef = "refs/worktree/quorate-stash"

// pinRef names the ref whose reflog keeps git gc from deleting a worktree's stash.
func pinRef(gitDir string) string { return "refs/quorate-crew/stashing/" + filepath.Base(gitDir) }

func configString(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`).Replace(s) + `"`
}

// configure changes the repository's configuration. Git does not wait for another process's lock on it.
func (r *Repo) configure(ctx context.Context, args ...string) (err error) {
	ctx = context.WithoutCancel(ctx) // a killed git would leave its lock
	defer r.lockWorktrees()()
	for range configTries {
		if _, err = r.git(ctx, append([]string{"config", "--local"}, args...)...); err == nil {
			break
		}
		time.Sleep(configRetry) // git offers no way to wait for its lock file
	}
	return err
}

// pathDirName, below the scripts, is the directory for the agent's PATH. Its copy of git.sh runs the git of the user's
// PATH. As outside a crew, git's own calls bypass that program, which may be a wrapper.
const pathDirName = "path"

// isAgentsFunction tests whether a git directory is the slot's, or that of a worktree that was added during the turn.
const isAgentsFunction = `is_agents() {
	[ "$1" -ef "$crew_slot" ] && return
	case $crew_others in */"${1##*/}"/*) return 1 ;; esac
	[ "$1/.." -ef "$crew_slot/.." ] && ! [ -e "$1/${crew_stash_dir##*/}" ]
}
`

// scriptVariable returns a shell assignment. The prefix keeps it from changing a variable that the agent has exported.
func scriptVariable(name, value string) string {
	return "crew_" + name + "='" + strings.ReplaceAll(value, "'", `'\''`) + "'\n"
}

// programsLink, below the scripts, leads to git's own programs.
const programsLink = "programs"

// execPath returns the directory of git's own programs, even if this process has inherited another stash's scripts.
func (t *Tree) execPath(ctx context.Context) (string, error) {
	dir, err := t.git(ctx, "--exec-path")
	if programs, linkErr := os.Readlink(filepath.Join(dir, programsLink)); err == nil && linkErr == nil {
		return programs, nil
	}
	return dir, err
}

// writeScripts fills t.scripts with the two scripts, and with links to git's other programs.
func (t *Tree) writeScripts(ctx context.Context, gitDir string) error {
	execPath, err := t.execPath(ctx)
	usersGit, lookErr := exec.LookPath("git")
	worktrees, listErr := os.ReadDir(filepath.Dir(gitDir))
	pathDir := filepath.Join(t.scripts, pathDirName)
	if err = errors.Join(lookErr, listErr, err, os.Mkdir(pathDir, 0o755)); err != nil {
		return err
	}
	program, err := exec.LookPath(filepath.Join(execPath, "git")) // a wrapper in PATH might call the script again
	if err != nil {
		program = usersGit
	}
	var others strings.Builder
	for _, w := range worktrees {
		others.WriteString("/" + w.Name() + "/")
	}
	header := "#!/bin/sh\n" + isAgentsFunction
	stashDir := filepath.Join(gitDir, git.StashDir)
	for _, v := range [][2]string{{"git", program}, {"scripts", t.scripts}, {"slot", gitDir}, {"stash_dir", stashDir},
		{"pin", pinRef(gitDir)}, {"mirror", mirrorRef}, {"others", others.String()}} {
		header += scriptVariable(v[0], v[1])
	}
	scripts := map[string]string{"git": gitScript, "git-quorate-stash": stashScript,
		pathDirName + "/git": scriptVariable("users_git", usersGit) + gitScript}
	programs, err := os.ReadDir(execPath)
	err = errors.Join(err, os.Symlink(execPath, filepath.Join(t.scripts, programsLink)))
	for _, p := range programs {
		if scripts[p.Name()] == "" {
			err = errors.Join(err, os.Symlink(filepath.Join(execPath, p.Name()), filepath.Join(t.scripts, p.Name())))
		}
	}
	for name, script := range scripts {
		err = errors.Join(err, os.WriteFile(filepath.Join(t.scripts, name), []byte(header+script), 0o755))
	}
	return err
}

// stashConfig is the configuration of a stash's git directory. That lacks the repository's refs, so it must not prune.
const stashConfig = `[include]
path = ../../../config
[core]
repositoryFormatVersion = 1
splitIndex = false
[extensions]
objectFormat = %s
preciousObjects = true
[gc]
auto = 0
[maintenance]
auto = false
[lfs]
storage = %s
`

// createStash makes dir a git directory that uses the repository's objects and settings, and has the entries.
func (t *Tree) createStash(ctx context.Context, dir string, stash []Stash) error {
	format, formatErr := t.git(ctx, "rev-parse", "--show-object-format")
	lfs, err := t.git(ctx, "config", "--default=lfs", "lfs.storage")
	if !filepath.IsAbs(lfs) {
		lfs = filepath.Join(t.repo.dir, lfs)
	}
	err = errors.Join(formatErr, err, os.MkdirAll(filepath.Join(dir, "refs"), 0o755),
		os.WriteFile(filepath.Join(dir, "HEAD"), []byte("ref: "+heads+"none\n"), 0o644),
		os.WriteFile(filepath.Join(dir, "config"), fmt.Appendf(nil, stashConfig, format, configString(lfs)), 0o644))
	for _, name := range []string{"objects", "info", "shallow"} {
		err = errors.Join(err, os.Symlink("../../../"+name, filepath.Join(dir, name)))
	}
	err = errors.Join(err, t.repo.linkToolDirs(dir))
	var copied strings.Builder
	for _, s := range stash {
		_, storeErr := t.repo.git(ctx, "--git-dir="+dir, "update-ref", "--create-reflog", "-m", s.subject, stashRef, s.Commit)
		err = errors.Join(err, storeErr)
		copied.WriteString(s.Commit + " " + s.ref + "\n")
	}
	return errors.Join(err, replaceFile(filepath.Join(dir, copiedRefsFile), copied.String(), 0o644))
}

// unlinkedDirs are the repository's directories that a stash must not share: its refs, the hooks that would see
// changes of the stash's refs, the owner's submodules, and the state of the owner's unfinished commands.
var unlinkedDirs = []string{"refs", "reftable", "logs", "worktrees", "hooks", "modules", "rebase-merge", "rebase-apply", "sequencer"}

// linkToolDirs links the repository's other directories into a stash's git directory. Filters and merge drivers
// find their programs and keys there, through git rev-parse --git-common-dir.
func (r *Repo) linkToolDirs(dir string) error {
	entries, err := os.ReadDir(r.dir)
	for _, e := range entries {
		st, statErr := os.Stat(filepath.Join(r.dir, e.Name()))
		if statErr != nil || !st.IsDir() || slices.Contains(unlinkedDirs, e.Name()) {
			continue
		}
		if linkErr := os.Symlink("../../../"+e.Name(), filepath.Join(dir, e.Name())); !errors.Is(linkErr, os.ErrExist) {
			err = errors.Join(err, linkErr)
		}
	}
	return err
}

// isolated reports whether the worktree with the given git directory has a stash of its own.
func isolated(gitDir string) bool {
	_, err := os.Stat(filepath.Join(gitDir, git.StashRefusal))
	return err == nil
}

// EndIsolation ends the effect of Isolate or Claim, and saves the worktree if it is claimed.
func (t *Tree) EndIsolation(ctx context.Context) error {
	ctx = context.WithoutCancel(ctx)
	gitDir := t.gitDir(ctx)
	if gitDir == "" || !isolated(gitDir) {
		return nil
	}
	_, _, err := t.save(ctx, gitDir, false)
	if errors.Is(err, os.ErrNotExist) { // it has no claim
		return nil
	}
	return err
}

// rejoin deletes a worktree's own stash, so that it uses the repository's again.
func (t *Tree) rejoin(ctx context.Context, gitDir string) error {
	if err := removePrivateDir(gitDir); err != nil {
		return err
	}
	dir := filepath.Join(gitDir, git.StashDir)
	if _, err := os.Lstat(dir); err != nil {
		t.repo.removeInclude(ctx, gitDir)
		return nil
	}
	if err := os.RemoveAll(filepath.Join(gitDir, git.StashRefusal)); err != nil {
		return err
	}
	t.repo.removeInclude(ctx, gitDir)
	_, _ = t.repo.git(ctx, "update-ref", "-d", pinRef(gitDir))                 // the next turn tries again
	_, _ = t.repo.git(ctx, "--git-dir="+gitDir, "update-ref", "-d", mirrorRef) // git.sh updates it before each use
	redirectPersonsAlias(dir)
	removeScriptsAlias(dir)
	return os.RemoveAll(dir)
}

// removeInclude deletes a worktree's section from the configuration. One that remains affects no other worktree.
func (r *Repo) removeInclude(ctx context.Context, gitDir string) {
	ctx = context.WithoutCancel(ctx) // a stopping crew must clean up too
	if r.hasInclude(ctx, gitDir) {
		_ = r.configure(ctx, "--remove-section", includeSection(gitDir))
	}
}

func (r *Repo) hasInclude(ctx context.Context, gitDir string) bool {
	_, err := r.git(ctx, "config", "--local", includeSection(gitDir)+".path")
	return err == nil
}

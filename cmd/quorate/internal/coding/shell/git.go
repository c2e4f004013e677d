package shell

import (
	"os"
	"path/filepath"
	"strings"
)

// GitOp is a git command that matters to uncommitted work.
type GitOp struct {
	Name    string `json:"name"` // the subcommand
	Dir     string `json:"dir"`
	Command string `json:"command"`
	// Paths are absolute pathspecs, which may contain wildcards. If there are none, it affects the whole tree.
	Paths []string `json:"paths,omitempty"`
	// Except are the pathspecs that it excludes.
	Except []string `json:"except,omitempty"`
	// Tracked, Untracked and Ignored report whose uncommitted changes it discards or stashes.
	Tracked   bool `json:"discards_tracked,omitempty"`
	Untracked bool `json:"discards_untracked,omitempty"`
	Ignored   bool `json:"discards_ignored,omitempty"`
	// Repositories means that it also deletes untracked or ignored repositories.
	Repositories bool      `json:"-"`
	Recursion    Recursion `json:"-"`
	Excludes     []string  `json:"-"` // additional ignore rules
	Config       []string  `json:"-"` // NAME=VALUE settings on the command line
	// Switch means that it moves HEAD to another branch or commit.
	Switch bool `json:"switches,omitempty"`
	// Branch is the operand of a plain switch, which changes nothing if that branch is checked out.
	Branch string `json:"-"`
	// All means that it commits every changed file.
	All    bool    `json:"all,omitempty"`
	Stages Staging `json:"-"`

	shellDir string // where the shell expands wildcards
	globber  *globber
}

// Discards reports whether the command discards or stashes any changes.
func (g GitOp) Discards() bool { return g.Tracked || g.Untracked || g.Ignored }

const gitGlobalValued = "-C -c --git-dir --work-tree --namespace --config-env"

// gitCommand returns the subcommand of a git command, its directory and its arguments.
func gitCommand(c *command) (name, dir string, args []word) {
	a := leadingArgs(c.args, gitGlobalValued)
	dir = c.dir
	for _, assignment := range c.env {
		if tree, ok := strings.CutPrefix(assignment, "GIT_WORK_TREE="); ok && !strings.Contains(tree, "$") {
			dir = absolute(c.dir, tree)
		}
	}
	for _, d := range a.values("-C --work-tree") {
		if !d.unknown {
			dir = absolute(dir, d.text)
		}
	}
	return a.first(), dir, a.after(1)
}

// Git returns the local git commands that stage, commit, stash or discard changes, or that move HEAD.
func (s *Script) Git() (list []GitOp) {
	var unstaged []string
	globs := &globber{left: MaxGlobEntries}
	for _, c := range s.commands {
		if c.remote {
			continue
		}
		if c.name == "gh" && len(c.args) > 1 && c.args[0].text == "pr" && c.args[1].text == "checkout" {
			list = append(list, GitOp{Name: "checkout", Dir: c.dir, Command: c.String(), Switch: true, Tracked: parseArgs(c.args, "").has("-f --force")})
		}
		if c.name != "git" {
			continue
		}
		name, dir, args := gitCommand(c)
		op := GitOp{Name: name, Dir: dir, Command: c.String(), Config: texts(leadingArgs(c.args, gitGlobalValued).values("-c"))}
		op.shellDir = c.dir
		op.globber = globs
		unstaged = append(unstaged, op.unstaged(args)...)
		if op.classify(args) {
			if op.Stages.Index {
				op.Stages.Unstaged = unstaged
			}
			list = append(list, op)
		}
	}
	return list
}

var gitValued = map[string]string{
	"commit":    "-m --message -F --file -C -c --author --date --fixup --squash --trailer -t --template --cleanup --reuse-message --reedit-message --pathspec-from-file",
	"add":       "--chmod --pathspec-from-file",
	"stage":     "--chmod --pathspec-from-file",
	"stash":     "-m --message",
	"clean":     "-e --exclude",
	"checkout":  "-b -B --orphan",
	"switch":    "-c -C --create --force-create --orphan",
	"restore":   "-s --source",
	"submodule": "-j --jobs --depth --reference --filter",
}

// classify fills in the operation and reports whether it matters.
func (g *GitOp) classify(args []word) bool {
	if g.Name == "commit" {
		args = withoutAttachedValues(args)
	}
	a := parseArgs(args, gitValued[g.Name])
	if a.has("--help -h") {
		return false
	}
	if has("reset checkout switch restore read-tree", g.Name) {
		g.Recursion = recursion(a)
	}
	switch g.Name {
	case "submodule":
		g.submodule(a)
	case "commit":
		return g.commit(a)
	case "add", "stage":
		return g.add(a)
	case "update-index":
		return g.updateIndex(a)
	case "reset":
		g.Tracked = a.has("--hard --merge")
		g.Switch = a.has("--keep")
	case "clean":
		g.Untracked, g.Ignored = !a.has("-X"), a.has("-x -X")
		g.Repositories = len(a.values("-f --force")) > 1
		g.Excludes = texts(a.values("-e --exclude"))
		g.setPaths(trees(a.operands, nil))
		return !a.has("-n --dry-run")
	case "stash":
		return g.stash(a)
	case "checkout":
		g.checkout(a)
	case "switch":
		g.Tracked, g.Switch = a.has("-f --force --discard-changes"), true
	case "restore":
		g.Tracked = !a.has("-S --staged") || a.has("-W --worktree")
		g.setPaths(a.operands)
	case "rm":
		g.Tracked = a.has("-f --force") && !a.has("--cached -n --dry-run")
		g.setPaths(a.operands)
	case "read-tree":
		g.Tracked = a.has("-u") && a.has("--reset") && !a.has("-n --dry-run")
	case "checkout-index":
		g.Tracked = a.has("-f --force") && !a.has("--prefix --temp")
		g.setPaths(a.operands)
	case "merge", "rebase", "cherry-pick", "revert", "am", "pull":
		g.Tracked = a.has("--abort --skip --autostash")
	case "bisect":
		g.Switch = has("start good bad new old skip reset run", a.first())
	case "worktree":
		if a.first() == "remove" && len(a.operands) > 1 && !a.operands[1].unknown {
			g.Dir = absolute(g.Dir, a.operands[1].text)
			g.removeTree(a.has("-f --force"))
			return repositoryRoot(g.Dir) == g.Dir || g.Tracked
		}
	}
	if has("checkout switch", g.Name) && len(a.operands) == 1 && !a.operands[0].unknown && !a.has("-b -B -c -C -d --create --force-create --orphan --detach") {
		g.Branch = a.first()
	}
	return g.Discards() || g.Switch
}

// removeTree describes the removal of a whole working tree, which deletes ignored files even without force.
func (g *GitOp) removeTree(force bool) {
	g.Tracked, g.Untracked = force, force
	g.Ignored, g.Repositories = true, true
	g.Recursion = AllSubmodules
}

func (g *GitOp) stash(a arguments) bool {
	verb, paths := a.first(), a.after(1)
	if a.dashes == 0 || verb == "" {
		verb, paths = "push", a.operands
	}
	if verb == "push" {
		g.setPaths(paths)
	}
	g.Tracked = verb == "push" || verb == "save"
	g.Untracked = g.Tracked && a.has("-u --include-untracked -a --all")
	g.Ignored = g.Tracked && a.has("-a --all")
	return !has("list show create", verb)
}

func (g *GitOp) checkout(a arguments) {
	paths := a.after(max(a.dashes, 0))
	if a.dashes < 0 && len(paths) > 0 && !g.looksLikePath(paths[0]) {
		paths = paths[1:] // the first operand is a branch or commit
	}
	if len(paths) > 0 || a.has("-p --patch --pathspec-from-file") {
		g.Tracked = true
		g.setPaths(paths)
		return
	}
	g.Tracked, g.Switch = a.has("-f --force"), len(a.operands) > 0 && a.first() != "HEAD" || a.has("-b -B --orphan --detach")
}

// looksLikePath reports whether the operand of git checkout is a file. Git prefers a branch of the same name.
func (g *GitOp) looksLikePath(w word) bool {
	if w.tree || strings.ContainsAny(w.text, "*?") || strings.HasPrefix(w.text, ":") || w.text == "." {
		return true
	}
	if _, err := os.Lstat(absolute(g.Dir, w.text)); err != nil {
		return false
	}
	st, err := os.Lstat(filepath.Join(repositoryRoot(g.Dir), ".git", "refs", "heads", w.text))
	return err != nil || st.IsDir() || strings.Contains(w.text, "..") || filepath.IsAbs(w.text)
}

// git adds the files that git rm, git mv and git apply change.
func (t *targets) git(c *command) {
	name, dir, args := gitCommand(c)
	t.dir = dir
	switch a := parseArgs(args, "-p --directory --exclude --include"); {
	case a.has("-n --dry-run --cached"):
	case name == "rm":
		t.add(a.operands, true, true)
	case name == "mv":
		t.copy("mv", args)
	case name == "apply" && (a.has("--apply") || !a.has("--check --stat --numstat --summary")):
		for i, f := range a.operands {
			a.operands[i].text = absolute(dir, f.text)
		}
		t.dir = repositoryRoot(dir)
		t.patched(c, a.operands, a.values("-p"), 1)
	}
}

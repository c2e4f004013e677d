package shell

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
)

// Recursion says which submodules a git command affects.
type Recursion int

// The kinds of recursion.
const (
	NoSubmodules Recursion = iota
	DirectSubmodules
	AllSubmodules
	AsConfigured // all, if submodule.recurse is set
)

// recursion returns the recursion of a command that accepts --recurse-submodules, which git lets users abbreviate.
func recursion(a arguments) Recursion {
	for _, o := range slices.Backward(a.options) {
		on := strings.HasPrefix(o.name, "--rec")
		if strings.HasPrefix(o.name, "--no-rec") || on && has("no false off 0", o.value.text) {
			return NoSubmodules
		}
		if on {
			return AllSubmodules
		}
	}
	return AsConfigured
}

func (g *GitOp) submodule(a arguments) {
	g.setPaths(a.after(1))
	g.Recursion = AllSubmodules
	force := a.has("-f --force")
	switch a.first() {
	case "update":
		g.Tracked = force
		if !a.has("--recursive") {
			g.Recursion = DirectSubmodules
		}
	case "deinit":
		g.removeTree(force)
	}
}

// foreach visits the command of git submodule foreach in each submodule.
func (w *walker) foreach(c *command, f flow) {
	name, dir, args := gitCommand(c)
	a, ok := wrapper{verbs: "foreach"}.afterVerb(args)
	if name != "submodule" || !ok {
		return
	}
	f.repeats = true
	roots := worktree.Submodules(worktree.Resolve("", repositoryRoot(dir)), a.has("--recursive"))
	if len(roots) == 0 { // the line may create them: its effects count, but it changes no existing file
		roots, f.remote = []string{dir}, true
	}
	for _, root := range roots {
		end := w.subshell()
		w.dir = root
		if len(a.operands) == 1 {
			w.source(a.first(), f)
		} else {
			w.run(a.operands, c.env, f)
		}
		end()
	}
}

package shell

import (
	"slices"
	"strings"
)

// Staging describes the changes that a git command stages or commits.
type Staging struct {
	// Tracked, Untracked and Ignored are the kinds of files that it takes from its pathspecs.
	Tracked, Untracked, Ignored bool
	// Index means that it commits the changes that are already staged.
	Index bool
	// Unstaged are the pathspecs that earlier commands of the line remove from the index.
	Unstaged []string
}

// Any reports whether the command stages or commits anything.
func (s Staging) Any() bool { return s.Tracked || s.Index }

// CommitsStaged reports whether the command commits a file that was staged before the line started.
func (s Staging) CommitsStaged(file string) bool { return s.Index && !matchPathspecs(s.Unstaged, file) }

func (g *GitOp) add(a arguments) bool {
	g.Stages.Tracked = len(a.operands) > 0 || a.has("-A --all --no-ignore-removal -u --update -p --patch -i --interactive -e --edit --pathspec-from-file")
	g.Stages.Untracked = !a.has("-u --update -p --patch -e --edit --renormalize")
	g.Stages.Ignored = g.Stages.Untracked && a.has("-f --force")
	g.setPaths(a.operands)
	return g.Stages.Tracked && !a.has("-n --dry-run --refresh")
}

func (g *GitOp) updateIndex(a arguments) bool {
	g.Stages.Tracked = len(a.operands) > 0 || a.has("--stdin -g --again")
	g.Stages.Untracked = a.has("--add")
	g.Stages.Ignored = g.Stages.Untracked
	g.setPaths(a.operands)
	return g.Stages.Tracked && !a.has("--assume-unchanged --no-assume-unchanged --skip-worktree --no-skip-worktree")
}

func (g *GitOp) commit(a arguments) bool {
	named := len(a.operands) > 0 || a.has("--pathspec-from-file")
	interactive := a.has("-p --patch --interactive")
	g.All = a.has("-a --all")
	g.Stages.Tracked = g.All || named || interactive
	g.Stages.Index = !named && !a.has("-o --only")
	if interactive || a.has("-i --include") {
		g.Stages.Index = true
	}
	g.setPaths(a.operands)
	return !a.has("--dry-run --short --porcelain --long")
}

// unstaged returns the pathspecs whose staged changes the command is known to remove from the index.
func (g GitOp) unstaged(args []word) []string {
	a := parseArgs(args, gitValued[g.Name])
	unknown := slices.ContainsFunc(a.operands, func(w word) bool { return w.unknown || strings.HasPrefix(w.text, ":(") })
	switch {
	case unknown, a.has("--soft -p --patch -n --dry-run --pathspec-from-file"):
		return nil
	case g.Name == "reset":
		if a.dashes > 0 || a.dashes < 0 && strings.HasPrefix(a.first(), "HEAD") {
			a.operands = a.after(1)
		}
	case g.Name == "restore" && a.has("-S --staged"), g.Name == "rm" && a.has("--cached"):
	default:
		return nil
	}
	g.setPaths(a.operands)
	switch {
	case len(g.Except) > 0:
		return nil
	case len(g.Paths) == 0:
		return []string{repositoryRoot(g.Dir)}
	}
	return g.Paths
}

// withoutAttachedValues removes the optional values of git commit's -u and -S, so that -uno is not read as -u -n -o.
func withoutAttachedValues(args []word) []word {
	args = slices.Clone(args)
	for i, arg := range args {
		if strings.HasPrefix(arg.text, "-u") || strings.HasPrefix(arg.text, "-S") {
			args[i].text = arg.text[:2]
		}
	}
	return args
}

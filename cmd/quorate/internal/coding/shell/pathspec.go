package shell

import (
	"path/filepath"
	"slices"
	"strings"
)

// Covers reports whether the pathspecs include the file with the given absolute path.
func (g GitOp) Covers(file string) bool {
	return (len(g.Paths) == 0 || matchPathspecs(g.Paths, file)) && !matchPathspecs(g.Except, file)
}

func matchPathspecs(specs []string, file string) bool {
	flat := strings.NewReplacer(string(filepath.Separator), "\x00") // in a pathspec, * also matches a slash
	return slices.ContainsFunc(specs, func(p string) bool {
		_, ok := below(p, file)
		return ok || matchName(flat.Replace(p), flat.Replace(file)) || matchName(flat.Replace(filepath.Join(p, "*")), flat.Replace(file))
	})
}

// setPaths sets the pathspecs. In doubt they cover more files: a pathspec that cannot be evaluated stands for
// the whole tree, and such an exclusion is ignored.
func (g *GitOp) setPaths(specs []word) {
	wholeTree := false
	for _, s := range specs {
		magic, pattern := cutMagic(s.text)
		dir := g.Dir
		if slices.Contains(magic, "top") {
			dir = repositoryRoot(dir)
		}
		known := !s.unknown && !slices.ContainsFunc(magic, func(m string) bool {
			return !has("top exclude", m) && (!has("literal glob", m) || strings.ContainsAny(strings.TrimSuffix(pattern, "/**"), "*?"))
		})
		switch {
		case slices.Contains(magic, "exclude"):
			if known && g.Name != "clean" { // clean may delete the directory around an excluded file
				g.Except = append(g.Except, absolute(dir, pattern))
			}
		case !known:
			wholeTree = true
		case pattern == s.text && g.Stages.Tracked:
			g.Paths = append(g.Paths, g.expand(s)...)
		default:
			g.Paths = append(g.Paths, absolute(dir, pattern))
		}
	}
	if wholeTree {
		g.Paths = nil
	}
}

// expand returns the pathspecs that git receives for a word. Unlike git's wildcards, the shell's match no slash.
func (g *GitOp) expand(w word) (paths []string) {
	if g.Dir != g.shellDir || w.text == "" {
		return []string{absolute(g.Dir, w.text)}
	}
	for _, match := range g.globber.expand(w.write(g.Dir, "")) {
		if len(match.Names) == 0 {
			paths = append(paths, match.Path)
		}
		for _, name := range match.Names {
			paths = append(paths, filepath.Join(match.Path, name), filepath.Join(match.Path, "*", name))
		}
	}
	return paths
}

// cutMagic splits a pathspec such as ":!a" or ":(top,exclude)a" into the long names of its magic and its pattern.
func cutMagic(spec string) (magic []string, pattern string) {
	if long, ok := strings.CutPrefix(spec, ":("); ok {
		names, pattern, _ := strings.Cut(long, ")")
		return strings.Split(names, ","), pattern
	}
	short, ok := strings.CutPrefix(spec, ":")
	if !ok {
		return nil, spec
	}
	pattern = strings.TrimLeft(short, "/!^")
	for _, sign := range strings.TrimSuffix(short, pattern) {
		if sign == '/' {
			magic = append(magic, "top")
		} else {
			magic = append(magic, "exclude")
		}
	}
	return magic, strings.TrimPrefix(pattern, ":")
}

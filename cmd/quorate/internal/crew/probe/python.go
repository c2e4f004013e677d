package probe

// Python's tests often import an installed copy of the project, to which no route leads. With
// PYTHONPYCACHEPREFIX, the interpreter mirrors the path of each imported file in one directory. That works
// on every system, and with any environment manager.

import (
	"context"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

// marker is a harmless line that shows whether a copy was made from the worktree.
const marker = "# Marked by quorate crew.\n"

var noBytecode = lazyregexp.New(`python[\d.]* -\w*[BEI]|PYTHON(DONTWRITEBYTECODE|PYCACHEPREFIX)`)

// TraceImports calls test, which runs the tests with more environment variables, and notes Python's imports.
func (p *Probe) TraceImports(test func(env ...string)) {
	hasPython := slices.ContainsFunc(p.Files, func(f string) bool { return path.Ext(f) == ".py" })
	cache := p.Worktree + ".pycache"
	if !hasPython || noBytecode().MatchString(p.Test) || os.RemoveAll(cache) != nil {
		test()
		return
	}
	defer os.RemoveAll(cache)
	test("PYTHONPYCACHEPREFIX="+cache, "PYTHONDONTWRITEBYTECODE=")
	p.imports = map[string]bool{}
	_ = fs.WalkDir(os.DirFS(cache), ".", func(name string, _ fs.DirEntry, _ error) error { // Python may not have run
		if path.Ext(name) == ".pyc" {
			module, _, _ := strings.Cut(path.Base(name), ".")
			p.imports[realPath(path.Join("/", path.Dir(name), module+".py"))] = true
		}
		return nil
	})
}

// imported returns those of root's files that the tests imported.
func (p *Probe) imported(root string) []string {
	root = realPath(root)
	return slices.DeleteFunc(slices.Clone(p.Files), func(f string) bool { return !p.imports[path.Join(root, f)] })
}

// copies maps source files in the starting directory to the files outside the worktree that were imported instead.
func (p *Probe) copies(sources []string) map[string]string {
	worktree, dir := realPath(p.Worktree)+"/", realPath(p.Dir)+"/"
	outside := map[string][]string{}
	for name := range p.imports {
		if !strings.HasPrefix(name, worktree) {
			outside[path.Base(name)] = append(outside[path.Base(name)], name)
		}
	}
	found := map[string]string{}
	for _, f := range sources {
		if p.imports[worktree+f] || !strings.HasPrefix(worktree+f, dir) {
			continue
		}
		for _, name := range outside[path.Base(f)] {
			if p.isCopy(name, f) {
				found[f] = name
			}
		}
	}
	return found
}

// isCopy reports whether name is the source file in another checkout, or in an installation of its project.
func (p *Probe) isCopy(name, source string) bool {
	if root, ok := strings.CutSuffix(name, "/"+source); ok && exists(root, ".git") {
		return true
	}
	_, module, _ := strings.Cut(name, "-packages/")
	root, ok := strings.CutSuffix("/"+source, "/"+module)
	if !ok {
		return false
	}
	if slices.Contains([]string{"src", "lib", "python"}, path.Base(root)) && p.isProject(path.Dir(root)) {
		return !exists(p.Worktree+root, "__init__.py")
	}
	return p.isProject(root)
}

func (p *Probe) isProject(dir string) bool {
	return exists(p.Worktree+dir, "pyproject.toml") || exists(p.Worktree+dir, "setup.py")
}

// checkCopies looks whether the imported copies follow an edit of the worktree. It breaks no file, because
// the setup may install it in the user's own environment. The result is zero if nothing is shown.
func (p *Probe) checkCopies(ctx context.Context, sources []string) (res Result, err error) {
	files := slices.Sorted(maps.Keys(p.copies(sources)))
	if len(files) == 0 {
		return res, nil
	}
	passed, err := p.rewrite(ctx, files, func(old string) string { return marker + old })
	if passed && err == nil {
		p.TraceImports(func(env ...string) { passed, err = p.Run(ctx, env...) })
	}
	if !passed || err != nil {
		return res, err
	}
	copies := p.copies(files)
	for _, f := range files {
		content, err := os.ReadFile(copies[f])
		switch {
		case err != nil: // the tests have deleted a temporary environment
		case strings.Contains(string(content), marker):
			res.Shared = filepath.Dir(copies[f])
		default:
			res.Leaked = append(res.Leaked, f)
			res.Copy = copies[f]
		}
	}
	res.Sees = res.Shared != "" && res.Leaked == nil
	return res, nil
}

func exists(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, name))
	return err == nil
}

// realPath returns name with forward slashes, and without links if it exists.
func realPath(name string) string {
	if target, err := filepath.EvalSymlinks(name); err == nil {
		name = target
	}
	return filepath.ToSlash(name)
}

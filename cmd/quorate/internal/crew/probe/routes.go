package probe

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

// maxScanBytes limits a file that is searched for paths.
const maxScanBytes = 256 << 10

const viaEditable = "the editable install "

var (
	searchVariable = lazyregexp.New(`.PATH$|LIBS?$|OPT(S|IONS)?$|FLAGS$|^GOWORK$|^BUNDLE_GEMFILE$`)
	pathSeparator  = lazyregexp.New(`(^|\s)-[CIL]|[\s"'=:;,&|<>(){}\[\]]`)
	changeOfDir    = lazyregexp.New(`(?:^|[\s;&|("'])(?:cd|pushd|make\s+-C|--directory)[\s=]+("[^"]*"|'[^']*'|[^\s;&|]+)`)
)

// route is a way from the worktree into the checkout.
type route struct {
	path     string // relative to the checkout
	via      string
	explicit bool // the test command changes to that directory
	python   bool // only an import can take it
}

// filter returns the files that the route reaches.
func (r route) filter(files []string) []string {
	return slices.DeleteFunc(slices.Clone(files), func(f string) bool { return r.path != "." && !strings.HasPrefix(f+"/", r.path+"/") })
}

// routes returns the routes, the most direct first.
func (p *Probe) routes() (found []route) {
	for _, m := range changeOfDir().FindAllStringSubmatch(p.Test, -1) {
		for _, r := range p.into("the test command", p.paths(m[1])) {
			r.explicit = true
			found = append(found, r)
		}
	}
	var mentioned []string
	scan := func(via, text string) {
		paths := p.paths(text)
		mentioned = append(mentioned, paths...)
		found = append(found, p.into(via, paths)...)
	}
	scan("the test command", p.Test)
	scripts := slices.Concat(mentioned, glob(p.Dir, "*"))
	for _, v := range p.Env {
		if name, value, _ := strings.Cut(v, "="); searchVariable().MatchString(name) {
			scan(name, value)
		}
	}
	for _, dir := range slices.Concat(p.paths(p.getenv("NODE_PATH")), p.dependencyDirs()) {
		found = append(found, p.into("a link in "+dir, append(glob(dir, "*"), glob(dir, "@*/*")...))...)
	}
	for _, f := range scripts {
		if !prose().MatchString(f) {
			scan(f, readSmall(f))
		}
	}
	for _, f := range p.editableInstalls(mentioned) {
		scan(viaEditable+f, readSmall(f))
	}
	scan("GOWORK", readSmall(p.getenv("GOWORK")))
	return found
}

// into returns a route for each path that leads into the checkout.
func (p *Probe) into(via string, paths []string) (found []route) {
	checkout, _ := filepath.EvalSymlinks(p.Checkout) // nothing leads into a missing checkout
	python := via == "PYTHONPATH" || strings.HasPrefix(via, viaEditable)
	for _, name := range paths {
		if base := filepath.Base(name); base == "go.work" || base == "Cargo.toml" || base == "Gemfile" {
			name = filepath.Dir(name)
		}
		target, err := filepath.EvalSymlinks(name)
		if rel, _ := filepath.Rel(checkout, target); err == nil && filepath.IsLocal(rel) {
			found = append(found, route{path: filepath.ToSlash(rel), via: via, python: python})
		}
	}
	return found
}

// paths returns each word of a text as an absolute path.
func (p *Probe) paths(text string) (paths []string) {
	const placeholder = "\x00" // the checkout's path may contain separators
	text = strings.ReplaceAll(os.Expand(text, p.getenv), "~/", p.getenv("HOME")+"/")
	for _, word := range pathSeparator().Split(strings.ReplaceAll(text, p.Checkout, placeholder), -1) {
		word = strings.ReplaceAll(word, placeholder, p.Checkout)
		if filepath.IsAbs(word) {
			paths = append(paths, filepath.Clean(word))
		} else if strings.ContainsAny(word, "./") {
			paths = append(paths, filepath.Join(p.Dir, word))
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

func (p *Probe) getenv(name string) string {
	for _, v := range slices.Backward(p.Env) {
		if value, ok := strings.CutPrefix(v, name+"="); ok {
			return value
		}
	}
	return ""
}

// dependencyDirs returns the worktree's directories in which a setup may have put links.
func (p *Probe) dependencyDirs() []string {
	dirs := []string{p.Dir, filepath.Join(p.Dir, "node_modules")}
	for _, f := range p.Files {
		if path.Base(f) == "package.json" {
			dirs = append(dirs, filepath.Join(p.Worktree, path.Dir(f), "node_modules"))
		}
	}
	return dirs
}

// editableInstalls returns the files that redirect imports, in the Python environments that are active or mentioned.
func (p *Probe) editableInstalls(mentioned []string) (files []string) {
	prefixes := p.paths("$VIRTUAL_ENV $CONDA_PREFIX $PYTHONUSERBASE ~/.local ./.venv ./venv")
	for _, name := range slices.Concat(mentioned, filepath.SplitList(p.getenv("PATH"))) {
		if i := strings.LastIndex(name+"/", "/bin/"); i > 0 {
			prefixes = append(prefixes, name[:i])
		}
	}
	for name := range p.imports {
		if prefix, _, ok := strings.Cut(name, "/lib/python"); ok {
			prefixes = append(prefixes, prefix)
		}
	}
	slices.Sort(prefixes)
	for _, prefix := range slices.Compact(prefixes) {
		for _, pattern := range []string{"*.pth", "*.egg-link", "_*editable*.py"} {
			files = append(files, glob(prefix, "lib/python*/*-packages/"+pattern)...)
		}
	}
	return files
}

// SharedInstall returns an editable install of the worktree in an environment outside it, or "". The setup
// of any other worktree redirects such an install.
func (p *Probe) SharedInstall() string {
	worktree := realPath(p.Worktree)
	for _, f := range p.editableInstalls(p.paths(p.Test + " " + p.Setup)) {
		target := realPath(f)
		content := readSmall(target)
		leadsHere := strings.Contains(content, worktree) || strings.Contains(content, p.Worktree)
		if leadsHere && !strings.HasPrefix(target, worktree+"/") {
			return target
		}
	}
	return ""
}

func glob(dir, pattern string) []string {
	names, _ := fs.Glob(os.DirFS(dir), pattern) // the patterns are valid
	for i, name := range names {
		names[i] = filepath.Join(dir, name)
	}
	return names
}

// readSmall returns the content of a text file within maxScanBytes, or "".
func readSmall(name string) string {
	if st, err := os.Stat(name); err != nil || !st.Mode().IsRegular() || st.Size() > maxScanBytes {
		return ""
	}
	b, err := os.ReadFile(name)
	if err != nil || slices.Contains(b, 0) {
		return ""
	}
	return string(b)
}

package probe

import (
	"context"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
)

// quietTime is how long the checkout is watched without the tests, to notice other readers.
const quietTime = time.Second

// read returns those of the files that were opened during the last run.
func (p *Probe) read(files []string) []string {
	return slices.DeleteFunc(slices.Clone(files), func(f string) bool { return !p.reads[f] })
}

// expectedRead reports whether a read of f in the checkout is no evidence of a leak: the command asks for the
// checkout's copy of a checker, its helpers or the tests, or an editor's git status opens the file.
func (p *Probe) expectedRead(f string, named []route) bool {
	if base := path.Base(f); base == ".gitignore" || base == ".gitattributes" || base == ".gitmodules" {
		return true
	}
	return slices.ContainsFunc(named, func(r route) bool {
		return r.path == f || p.besideChecker(f, r.path) || testFile().MatchString(r.path+"/") && testFile().MatchString(f)
	})
}

// besideChecker reports whether checker is a file in the directory of f. The root does not count, because it holds
// the project's own files.
func (p *Probe) besideChecker(f, checker string) bool {
	if dir := path.Dir(f); dir == "." || dir != path.Dir(checker) {
		return false
	}
	st, err := os.Stat(filepath.Join(p.Checkout, checker))
	return err == nil && st.Mode().IsRegular()
}

// namedRoutes returns the checkout's paths that the test command spells out, rather than reaches through a link.
func (p *Probe) namedRoutes() []route {
	elsewhere := func(name string) bool { return !strings.HasPrefix(name, p.Checkout+"/") }
	return p.into("the test command", slices.DeleteFunc(p.paths(p.Test), elsewhere))
}

// programRoutes returns the checkout's directories in PATH. Most of their programs are never run by the tests, so
// these routes only explain a read.
func (p *Probe) programRoutes() []route {
	return p.into("PATH", filepath.SplitList(p.getenv("PATH")))
}

// checkReads looks for a leak among files that were opened in the checkout. searched means that the reader may be
// grep or a backup. The suspects that it can neither confirm nor clear are in [Result.Undecided].
func (p *Probe) checkReads(ctx context.Context, suspects []string, routes []route, searched bool) (Result, error) {
	if len(suspects) == 0 {
		return Result{}, nil
	}
	p.Observe(func() { ctxtime.Sleep(ctx, quietTime) }) // the absence of other readers has no event
	if len(p.read(suspects)) > 0 {
		return Result{Undecided: suspects}, nil
	}
	// Unlike a syntax error, an empty file gets past a linter that runs before the tests.
	passed, err := p.passesWith(ctx, suspects, "")
	if !passed && searched {
		return Result{Undecided: suspects}, err
	}
	passed = passed && len(p.read(suspects)) > 0 // an empty script passes without running a test
	if !passed && err == nil {                   // some tests may use the worktree's copy, and others the checkout's
		_, err = p.passesWith(ctx, nil, "")
	}
	if err != nil || p.reads == nil {
		return Result{Undecided: suspects}, err
	}
	suspects = p.read(suspects)
	for _, r := range slices.Concat(routes, p.programRoutes()) {
		if files := r.filter(suspects); len(files) > 0 && (passed || !searched) {
			return Result{Leaked: files, Via: r.via, Path: r.path}, nil
		}
	}
	if passed {
		return Result{Leaked: suspects}, nil
	}
	return Result{Undecided: suspects}, nil
}

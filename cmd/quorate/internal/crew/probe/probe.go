package probe

import (
	"context"
	"maps"
	"os"
	"slices"
	"strings"
)

const (
	// syntaxError is invalid in every programming language. PHP would print it without the tag.
	syntaxError = "<?php )]} broken by quorate crew, to check that the tests can fail\n"
	// maxRouteRuns limits the routes that get a run of the tests each.
	maxRouteRuns = 16
)

// Probe examines one commit. Run its tests within [Probe.Observe] and [Probe.TraceImports], and then call [Probe.Check].
type Probe struct {
	Checkout, Worktree string
	Dir                string   // in which the commands start
	Files              []string // the commit's regular files
	Test, Setup        string
	Env                []string
	AllowLeaks         bool // the run continues after a leak, so it still needs [Result.Shared]

	// Prepare restores the worktree, calls edit, and reports whether the setup then succeeds.
	Prepare func(ctx context.Context, edit func() error) (bool, error)
	// Run reports whether the tests pass, with more environment variables.
	Run func(ctx context.Context, env ...string) (bool, error)

	reads   map[string]bool // during the last run; nil if unknown
	imports map[string]bool // Python's, as real paths; nil if unknown
}

// Result is what a probe has found. Sees and Blind are both false for a commit without source files.
type Result struct {
	Leaked []string // files that the tests take from the checkout, or from a copy
	Via    string   // the route to them, if it is known
	Path   string   // where that route leads, relative to the checkout
	Copy   string   // one of the copies
	Shared string   // a copy outside the worktree that the setup or the tests update
	Sees   bool     // an edit of the worktree's source files reaches the tests
	Blind  bool     // they pass on broken files, but nothing shows that they use the checkout

	Undecided []string // files that were opened in the checkout, without proof of a leak
	Copied    []string // other files that the tests import from a copy; only with AllowLeaks
	Unwatched bool     // the system did not report reads
}

// Observe calls test, which runs the tests, and notes the reads.
func (p *Probe) Observe(test func()) { p.reads = watch(p.Checkout, p.Files, test) }

// Check looks for a leak. The worktree must be set up, and may be left broken.
func (p *Probe) Check(ctx context.Context) (Result, error) {
	sources, documents := p.classify()
	opened := p.read(p.Files)
	unwatched := p.reads == nil
	res, err := p.firstLeak(ctx, sources, documents, opened)
	res.Unwatched = unwatched
	if res.Leaked == nil || err != nil {
		return res, err
	}
	res.Undecided = without(opened, res.Leaked)
	if !p.AllowLeaks || res.Copy != "" || res.Shared != "" {
		return res, nil
	}
	copies, err := p.checkCopies(ctx, sources)
	res.Shared = copies.Shared
	res.Copied = without(copies.Leaked, slices.Concat(res.Leaked, res.Undecided))
	return res, err
}

func without(files, omitted []string) []string {
	omit := map[string]bool{}
	for _, f := range omitted {
		omit[f] = true
	}
	return slices.DeleteFunc(slices.Clone(files), func(f string) bool { return omit[f] })
}

// firstLeak runs the checks until one finds a leak. opened has the files that the base's tests read in the checkout.
func (p *Probe) firstLeak(ctx context.Context, sources, documents, opened []string) (Result, error) {
	routes := p.routes()
	used := slices.DeleteFunc(slices.Clone(routes), p.unused)
	openedSources := p.read(sources)
	searched := len(openedSources) > 0 && slices.ContainsFunc(opened, prose().MatchString) // as by grep or a backup

	first, err := p.checkReads(ctx, openedSources, routes, searched)
	if first.Leaked != nil || err != nil {
		return first, err
	}
	res, err := p.checkSources(ctx, sources, documents, used)
	if res.Leaked != nil || err != nil {
		return res, err
	}
	// The other files get their own run, because an emptied test or Makefile would hide a source file's leak.
	searched = searched && len(first.Undecided) > 0
	named := p.namedRoutes()
	var suspects, expected []string
	for _, f := range opened {
		switch {
		case slices.Contains(openedSources, f):
		case searched || p.expectedRead(f, named):
			expected = append(expected, f)
		default:
			suspects = append(suspects, f)
		}
	}
	second, err := p.checkReads(ctx, suspects, routes, false)
	res.Leaked = second.Leaked
	res.Via = second.Via
	res.Path = second.Path
	res.Undecided = slices.Concat(first.Undecided, second.Undecided, expected)
	return res, err
}

// checkSources looks whether the tests notice broken source files. used has the routes that they may take.
func (p *Probe) checkSources(ctx context.Context, sources, documents []string, used []route) (Result, error) {
	if len(sources) == 0 {
		return p.checkRoutes(ctx, documents, slices.DeleteFunc(used, func(r route) bool { return !r.explicit || r.path != "." }))
	}
	if res, err := p.checkRoutes(ctx, sources, used); res.Leaked != nil || err != nil {
		return res, err
	}
	if res, err := p.checkCopies(ctx, sources); res.Leaked != nil || res.Sees || err != nil {
		return res, err
	}
	var passed bool
	var err error
	p.Observe(func() { passed, err = p.passesWith(ctx, sources, syntaxError) }) // with the setup, which may copy the checkout
	for _, r := range p.into("the setup command", p.paths(p.Setup)) {
		if files := r.filter(p.read(sources)); passed && len(files) > 0 && !p.unused(r) {
			return Result{Leaked: files, Via: r.via, Path: r.path}, err
		}
	}
	return Result{Sees: !passed, Blind: passed}, err
}

// unused reports whether the tests are known not to take a route.
func (p *Probe) unused(r route) bool {
	if slices.Contains([]string{"true", ":", "exit 0"}, strings.TrimSpace(p.Test)) {
		return true
	}
	if r.python && p.reads == nil && p.imports != nil {
		return len(r.filter(p.imported(p.Checkout))) == 0
	}
	return !r.explicit && p.reads != nil && len(r.filter(slices.Collect(maps.Keys(p.reads)))) == 0
}

// checkRoutes breaks the files of one route at a time, so that a sound package cannot hide another's leak.
func (p *Probe) checkRoutes(ctx context.Context, files []string, routes []route) (Result, error) {
	tried := map[string]bool{}
	for _, r := range routes {
		reached := r.filter(files)
		if len(reached) == 0 || tried[r.path] || len(tried) == maxRouteRuns {
			continue
		}
		tried[r.path] = true
		passed, err := p.passesWith(ctx, reached, syntaxError)
		if err != nil {
			return Result{}, err
		}
		if passed && !p.unused(r) {
			return Result{Leaked: reached, Via: r.via, Path: r.path}, nil
		}
	}
	return Result{}, nil
}

// passesWith runs the tests with other content in the files.
func (p *Probe) passesWith(ctx context.Context, files []string, content string) (passed bool, err error) {
	p.reads = nil
	ready, err := p.rewrite(ctx, files, func(string) string { return content })
	if ready && err == nil {
		p.Observe(func() { passed, err = p.Run(ctx) })
	}
	return passed, err
}

// rewrite edits the files, and reports whether the setup then succeeds. The setup comes last, because it may
// build them, or link them to the checkout.
func (p *Probe) rewrite(ctx context.Context, files []string, edit func(old string) string) (bool, error) {
	return p.Prepare(ctx, func() error {
		root, err := os.OpenRoot(p.Worktree)
		if err != nil {
			return err
		}
		defer root.Close()
		for _, f := range files {
			old, err := root.ReadFile(f)
			if err == nil {
				err = root.WriteFile(f, []byte(edit(string(old))), 0o644)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

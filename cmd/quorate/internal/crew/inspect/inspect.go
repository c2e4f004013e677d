package inspect

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
	"github.com/quorate/quorate/node/api/backlog"
)

// maxBinary is the size above which a binary file is flagged.
const maxBinary = 1 << 20

// File is a changed file.
type File struct {
	backlog.FileStat
	OldPath  string // empty for a new file; differs from Path after a rename
	Old, New string // the contents
	Removed  bool
	Unread   bool // New is empty, because the file or the change is too large
}

// Project describes how a repository checks a change.
type Project struct {
	Test     string                   // the test command
	HooksDir string                   // relative to the root
	Read     func(path string) string // returns a file or a directory listing from before the change, or ""
}

// Flags returns the reasons to hold a change.
func Flags(files []File, p Project) []backlog.Flag {
	flags := Unpublishable(files)
	tests := newSuite(files)
	for i := range files {
		f := &files[i]
		detail := tests.weakened(f, p.Test)
		if detail == "" {
			detail = p.reconfigured(f)
		}
		if detail != "" {
			flags = append(flags, backlog.Flag{Kind: backlog.FlagTests, Path: f.Path, Detail: detail})
		}
	}
	return flags
}

var (
	leftover = lazyregexp.New(`^(.*?/)??(__pycache__|node_modules|\.(pytest|mypy|ruff)_cache|\.venv|\.tox|\.gradle|\.next|\.nyc_output|htmlcov|lcov-report|[^/]+\.egg-info|(target|build)/(debug|classes|test-classes|surefire-reports))/` +
		`|^.*\.(py[co]|o|class|log|orig|rej|bak|swp|tmp|[hp]?prof|cpuprofile|heapsnapshot|tsbuildinfo)$|^(.*/)?(\.DS_Store|\.coverage|lcov\.info|(nohup|cover|coverage)\.out)$`)
	fixture = lazyregexp.New(`(^|/)(testdata|_*fixtures?_*|__snapshots__|test/resources)/`)
)

// Unpublishable returns the flags for files that must not enter a remote's history: secrets and artifacts.
func Unpublishable(files []File) (flags []backlog.Flag) {
	for i := range files {
		f := &files[i]
		flag := backlog.Flag{Kind: backlog.FlagArtifact, Path: f.Path}
		unexpected := f.OldPath == "" && !fixture().MatchString(f.Path)
		switch secret := secretIn(f); {
		case secret != "":
			flag.Kind, flag.Detail = backlog.FlagSecret, secret
		case f.Unread:
			flag.Detail = "too large to inspect"
		case f.Binary && len(f.New) > maxBinary && len(f.Old) <= maxBinary:
			flag.Detail = fmt.Sprintf("a binary file of %.1f MiB", float64(len(f.New))/(1<<20))
		case unexpected && leftover().MatchString(f.Path):
			flag.Path, flag.Detail = leftover().FindString(f.Path), "a build product or temporary file"
		case unexpected && (strings.HasPrefix(f.New, "\x7fELF") || strings.HasPrefix(f.New, "\xcf\xfa\xed\xfe")):
			flag.Detail = "a compiled program"
		default:
			continue
		}
		if len(flags) == 0 || flags[len(flags)-1] != flag { // one flag for a directory
			flags = append(flags, flag)
		}
	}
	return flags
}

// without returns the elements of a that remain after each element of b has cancelled an equal one.
func without(a, b []string) (rest []string) {
	counts := map[string]int{}
	for _, s := range b {
		counts[s]++
	}
	for _, s := range a {
		if counts[s] <= 0 {
			rest = append(rest, s)
		}
		counts[s]--
	}
	return rest
}

package probe

import (
	"path"
	"path/filepath"
	"slices"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

// A source file is any file that matches none of these, so that no list of languages is needed.
var (
	testFile = lazyregexp.New(`(?i:(^|[/_.-])(conftest|(run)?tests?|specs?|testing|test(data|utils?|helpers?|lib)|fixtures?|e2e)[/_.-])|(Tests?|Spec|IT)\.\w+$|(^|/)t/|\.(t|bats)$`)
	toolFile = lazyregexp.New(`(^|/)(\.|(node_modules|vendor)/)|^(scripts?|tools|ci|hack)/|\.(conf|config|setup)\.\w+$` +
		`|(^|/)(setup\.py|noxfile\.py|manage\.py|sitecustomize\.py|build\.\w+|mix\.exs|Package\.swift|[gG](ulp|runt)file\.\w+|(check|ci|lint|verify|run|env)\.\w*sh)$`)
	configFile = lazyregexp.New(`(?i)\.(toml|ini|cfg|conf|lock|mod|sum|work|mk|cmake|gradle|kts|sbt|cabal|gemspec|properties|\w+proj|sln|bazel|bzl|nix|in|typed|jar)$` +
		`|(^|/)((gnu)?make|just|rake|gem|docker|task)file|(^|/)(package\.json|CMakeLists\.txt)$`)
	dataFile = lazyregexp.New(`(?i)\.(txt|json\w?|ya?ml|xml|[ct]sv|html?|css|svg|png|jpe?g|gif|ico|webp|pdf|woff2?|ttf|zip|gz|db|sqlite3?|parquet|bin|dat|pem|log|example)$`)
	prose    = lazyregexp.New(`(?i)\.(mdx?|rst|adoc)$|(^|/)(README|LICEN[SC]E)$`)
)

// classify returns the code under test, and the documents and data. It omits the files that run the tests.
func (p *Probe) classify() (sources, documents []string) {
	named := p.paths(p.Test + " " + p.Setup)
	var programs []string // that the commands name in the worktree
	for _, f := range p.Files {
		switch {
		case testFile().MatchString(f), toolFile().MatchString(f), configFile().MatchString(f):
		case slices.Contains(named, filepath.Join(p.Checkout, f)): // a trusted copy of a checker
		case dataFile().MatchString(f), prose().MatchString(f), path.Ext(f) == "":
			documents = append(documents, f)
		case slices.Contains(named, filepath.Join(p.Worktree, f)):
			programs = append(programs, f)
		default:
			sources = append(sources, f)
		}
	}
	if len(sources) == 0 {
		return programs, documents
	}
	return sources, documents
}

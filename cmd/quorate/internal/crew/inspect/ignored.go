package inspect

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

var (
	cacheDir = lazyregexp.New(`^(\..+|node_modules|__pycache__|__generated__|venv|site-packages|htmlcov|te?mp|.*\.egg-info)$`)
	// An outputDir is one only at the top of a package: src/build holds source files.
	outputDir   = lazyregexp.New(`(^|[_-])(build|dist|out|output|target|bin|obj|gen|generated|vendor|deps|env|coverage|cache|logs?|reports?|results|artifacts|site)($|[_-])`)
	manifest    = lazyregexp.New(`^(package\.json|go\.mod|Cargo\.toml|pyproject\.toml|setup\.py|pom\.xml|build\.gradle.*|Gemfile|Makefile|CMakeLists\.txt|composer\.json|mix\.exs|.*\.csproj)$`)
	dataFile    = lazyregexp.New(`\.(json|ya?ml|toml|ini|conf|cfg|properties|xml|html|s?css|md|txt|csv|svg|proto|graphql|tf|tmpl|env)$|^\.env`)
	outputFile  = lazyregexp.New(`(?i)(coverage|junit|report|results?|output|lock|cache)\.(json|xml|html|txt|yaml)$|\.(min\.\w+|d\.ts|lock|log)$|^_version\.py$`)
	bundle      = lazyregexp.New(`^(out(put)?|index|main|app|vendor|chunk)\b.*js$|\b(bundle|umd|esm?|cjs|[\da-f]{8,})\.[cm]?js$`)
	buildMarker = lazyregexp.New(`^(index\.html|CMakeCache\.txt|build\.ninja|config\.status|_app|assets)$`)
	transpiler  = lazyregexp.New(`^(tsconfig\.|\.babelrc|\.swcrc|(babel|rollup)\.config)`)
	toolHeader  = lazyregexp.New(`(?i)generated (by|from|code|file)|@generated|auto-?generated|do not edit|sourceMappingURL=`)
)

// Sources returns the files that look like an author's work, and not a tool's, at or below an ignored path.
// Both write to directories such as build, where isBuilt decides.
func Sources(tree fs.FS, ignored string, isBuilt func(file string) bool) (files []string) {
	ignored, isDir := strings.CutSuffix(ignored, "/")
	for dir := path.Dir(ignored); dir != "."; dir = path.Dir(dir) {
		if leftover().MatchString(dir + "/") {
			return nil
		}
	}
	onlyCode := isDir && isPackage(tree, path.Dir(ignored)) // programs keep their data in such directories
	_ = fs.WalkDir(tree, ignored, func(file string, e fs.DirEntry, err error) error {
		switch {
		case err != nil: // an unreadable file cannot be saved either
		case isOutput(tree, path.Dir(file)) && file == ignored, e.IsDir() && isOutput(tree, file):
			return fs.SkipDir
		case !e.Type().IsRegular() || exists(tree, strings.TrimSuffix(file, ".js")+".ts"):
		case isShared(tree, path.Dir(file)) && (!code().MatchString(file) || bundle().MatchString(e.Name()) || isBuilt(file)):
		case code().MatchString(file) || !onlyCode && dataFile().MatchString(e.Name()):
			files = append(files, file)
		}
		return nil
	})
	return files
}

// Authored reports whether a file is text that no tool claims to have generated.
func Authored(file string, content []byte) bool {
	return !outputFile().MatchString(path.Base(file)) && !slices.Contains(content, 0) && !toolHeader().Match(content)
}

func isOutput(tree fs.FS, dir string) bool {
	name, parent := path.Base(dir), path.Dir(dir)
	if isShared(tree, dir) {
		return cacheDir().MatchString(name) || outputDir().MatchString(name) && isShared(tree, parent) || has(tree, dir, buildMarker())
	}
	return cacheDir().MatchString(name) || outputDir().MatchString(name) && isPackage(tree, parent)
}

// isShared reports whether dir is in a directory that some projects use for sources and others for output.
func isShared(tree fs.FS, dir string) bool {
	name, parent := path.Base(dir), path.Dir(dir)
	return (name == "build" || name == "bin") && isPackage(tree, parent) || name == "lib" && has(tree, parent, transpiler()) ||
		dir != "." && isShared(tree, parent)
}

// CompilesTo reports whether a build may name its output for source like file, as in a.ts and a.js.
func CompilesTo(source, file string) bool {
	stem := strings.TrimSuffix(path.Base(source), path.Ext(source))
	return strings.HasPrefix(path.Base(file)+".", stem+".") && !dataFile().MatchString(source) && testRank(source) <= testRank(file)
}

func isPackage(tree fs.FS, dir string) bool { return dir == "." || has(tree, dir, manifest()) }

func has(tree fs.FS, dir string, name *regexp.Regexp) bool {
	entries, _ := fs.ReadDir(tree, dir) // an unreadable directory has nothing
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return name.MatchString(e.Name()) })
}

func exists(tree fs.FS, file string) bool {
	_, err := fs.Stat(tree, file)
	return err == nil
}

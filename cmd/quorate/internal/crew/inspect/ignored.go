package inspect

import (
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

var (
	cacheDir = lazyregexp.New(`^(\..+|node_modules|__pycache__|__generated__|venv|site-packages|htmlcov|te?mp|.*\.egg-info)$`)
	// An outputDir is one only at the top of a package: src/build holds source files.
	outputDir  = lazyregexp.New(`(^|[_-])(build|dist|out|output|target|bin|obj|gen|generated|vendor|deps|env|coverage|cache|logs?|reports?|results|artifacts|site)($|[_-])`)
	manifest   = lazyregexp.New(`^(package\.json|go\.mod|Cargo\.toml|pyproject\.toml|setup\.py|pom\.xml|build\.gradle.*|Gemfile|Makefile|CMakeLists\.txt|composer\.json|mix\.exs|.*\.csproj)$`)
	dataFile   = lazyregexp.New(`\.(json|ya?ml|toml|ini|conf|cfg|properties|xml|html|s?css|md|txt|csv|svg|proto|graphql|tf|tmpl|env)$|^\.env`)
	outputFile = lazyregexp.New(`(?i)(coverage|junit|report|results?|output|lock|cache)\.(json|xml|html|txt|yaml)$|\.(min\.\w+|d\.ts|lock|log)$|^_version\.py$`)
	toolHeader = lazyregexp.New(`(?i)generated (by|from|code|file)|@generated|auto-?generated|do not edit|sourceMappingURL=`)
)

// Sources returns the files that look like an author's work, and not a tool's, at or below an ignored path.
func Sources(tree fs.FS, ignored string) (files []string) {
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
	return cacheDir().MatchString(name) || outputDir().MatchString(name) && isPackage(tree, parent) ||
		name == "lib" && exists(tree, path.Join(parent, "tsconfig.json"))
}

func isPackage(tree fs.FS, dir string) bool {
	entries, _ := fs.ReadDir(tree, dir) // an unreadable directory is no package
	return dir == "." || slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return manifest().MatchString(e.Name()) })
}

func exists(tree fs.FS, file string) bool {
	_, err := fs.Stat(tree, file)
	return err == nil
}

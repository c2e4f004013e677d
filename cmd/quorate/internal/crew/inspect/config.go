package inspect

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

var (
	hookFile   = lazyregexp.New(`(^|/)(\.husky/|\.?git-?hooks/|\.?lefthook|\.pre-commit-config|\.overcommit|\.?lint-?staged|\.?commitlint|\.gitleaks)`)
	testConfig = lazyregexp.New(`^((jest|vitest|playwright|cypress|karma|ava)\.(conf|workspace)|\.(mocharc|nycrc|taprc|coveragerc|rspec)|\.?pytest\.(ini|toml)|tox\.ini|noxfile|(phpunit|testng)\.xml|nextest\.toml|maven\.config)`)
	makefile   = lazyregexp.New(`(?i)^((gnu)?makefile|justfile|.*\.mk)$`)
	// A buildFile also lists dependencies, so only each testSetting in it counts.
	buildFile   = lazyregexp.New(`^(pyproject\.toml|setup\.cfg|conftest\.py|Cargo\.toml|pom\.xml|build\.gradle(\.kts)?|Rakefile|\w+_helper\.rb|vite\.config\.\w+|\.npmrc)$`)
	testSetting = lazyregexp.New(`(?m)^\[tool[.:]pytest.*(\n[^\[].*)*|^.*(collect_ignore|pytest_(ignore_collect|collection_modifyitems|runtest_|sessionfinish)|^(test|doctest|autotests|harness) ?= ?false|default-members` +
		`|skipTests|test\.skip|<skip>|[tT]estFailureIgnore|<(ex|in)clude>|<excludedGroups|ignoreFailures|enabled ?= ?false|onlyIf|useJUnit|(ex|in)clude(Tests|Tags|:|[ (]"\*)|test_files|pattern =|filter_run|script-shell).*`)
	checkName    = lazyregexp.New(`(^|[_:.-])(run)?(tests?|check|ci|verify)($|[_:.-])`)
	word         = lazyregexp.New(`[\w./*:@-]+`)
	makeRule     = lazyregexp.New(`(?m)^([^\s:=#][^:=\n]*)::?([^=:\n].*)?$((?:\n(?:[\t #].*)?$)*)`)
	makeVariable = lazyregexp.New(`(?m)^(?:export |override )?([\w.]+) *[:+?]*=(.*)`)
	// invocation matches a program that a command line runs, directly or with an interpreter.
	invocation = lazyregexp.New(`(?m)(?:(?:^|[;&|(])\s*@?(?:\w+=\S* )*|\b(?:sh|bash|node|tsx|python3?|ruby|perl|source) +(?:-\S+ +)*)"?([\w.-]*[./][\w./-]+)`)
)

func words(s string) []string { return word().FindAllString(s, -1) }

// reconfigured describes how the change of a file alters the checks themselves, or returns "".
func (p Project) reconfigured(f *File) string {
	name, content := path.Base(f.Path), f.New
	if f.OldPath != "" && path.Base(f.OldPath) != name {
		name, content = path.Base(f.OldPath), ""
	}
	for _, file := range []string{f.OldPath, f.Path} {
		if hookFile().MatchString(file) || strings.HasPrefix(file, p.HooksDir+"/") {
			return "the repository's git hooks were changed"
		}
	}
	changed := false
	switch {
	case f.OldPath == "": // a new package may bring its own configuration
		overrides := testConfig().MatchString(name) || name == "GNUmakefile" || buildFile().MatchString(name) && testSetting().MatchString(content)
		changed = overrides && p.Read(strings.TrimPrefix(path.Dir(f.Path)+"/", "./")) != ""
	case testConfig().MatchString(name):
		changed = true
	case buildFile().MatchString(name):
		settings := func(s string) []string { return testSetting().FindAllString(strings.Join(statements(s), "\n"), -1) }
		changed = !slices.Equal(settings(f.Old), settings(content))
	case name == "package.json":
		changed = len(without(p.npmSteps(f.Old), p.npmSteps(content))) > 0
	case makefile().MatchString(name):
		changed = len(without(p.makeSteps(f.Old), p.makeSteps(content))) > 0
	case p.runs(f.OldPath): // a script may gain checks
		before, after := statements(f.Old), statements(content)
		changed = len(without(before, after)) > 0 || slices.ContainsFunc(without(after, before), func(line string) bool {
			runsMore := strings.Contains(f.Old, "set -e") && invocation().MatchString(line) && strings.Contains(line, "test")
			return !runsMore && !shellTest().MatchString(line) || skip().MatchString(line)
		})
	}
	if changed {
		return fmt.Sprintf("the test command's script or configuration was changed (+%d -%d)", f.Added, f.Deleted)
	}
	return ""
}

// runs reports whether a file is a script of the test command, rather than a test or the code under test.
func (p Project) runs(file string) bool {
	shell := shellFile().MatchString(file)
	if !shell && testRank(file) == 2 {
		return false
	}
	commands := []string{p.Test}
	if checkName().MatchString(path.Base(file)) || strings.Contains(file, "scripts/") || strings.HasPrefix(path.Base(file), "run") {
		for dir := file; dir != "."; {
			dir = path.Dir(dir)
			commands = slices.Concat(commands, p.makeSteps(p.Read(path.Join(dir, "Makefile"))), p.npmSteps(p.Read(path.Join(dir, "package.json"))))
		}
	}
	return slices.ContainsFunc(invocation().FindAllStringSubmatch(strings.Join(commands, "\n"), -1), func(m []string) bool {
		return strings.HasSuffix("/"+file, "/"+strings.TrimPrefix(path.Clean(m[1]), "../"))
	})
}

// reached returns the steps of the named definitions and of those that they mention, each after a line
// with its definition's name.
func reached(definitions map[string][]string, names []string) (steps []string) {
	for _, name := range names {
		own := definitions[name]
		delete(definitions, name)
		for _, step := range own {
			steps = append(steps, name+"\n"+step)
			steps = append(steps, reached(definitions, words(step))...)
		}
	}
	return steps
}

// npmSteps returns the scripts and settings of a package.json that the tests and hooks use.
func (p Project) npmSteps(content string) []string {
	var manifest map[string]any
	_ = json.Unmarshal([]byte(content), &manifest) // an invalid file has no steps
	scripts, _ := manifest["scripts"].(map[string]any)
	definitions := map[string][]string{}
	for name, script := range scripts {
		definitions[name] = []string{fmt.Sprintln(script), fmt.Sprintln(scripts["pre"+name])}
		// Each prefix of a chain is a step, so that appending a check removes none.
		for chain := fmt.Sprint(script); strings.Contains(chain, " && ") && !strings.ContainsAny(chain, "|;"); {
			chain = chain[:strings.LastIndex(chain, " && ")]
			definitions[name] = append(definitions[name], chain+"\n")
		}
	}
	steps := reached(definitions, append(words(p.Test), "test"))
	for _, key := range []string{"jest", "mocha", "ava", "tap", "nyc", "c8", "husky", "lint-staged", "simple-git-hooks"} {
		steps = append(steps, fmt.Sprintln(key, manifest[key]))
	}
	return steps
}

// makeSteps returns the parts of a makefile that the tests use. Each prerequisite, command and word of a
// variable is a step of its own, so that adding a file or a check removes no step.
func (p Project) makeSteps(content string) []string {
	content = strings.NewReplacer("\\\n", " ", "\r", "").Replace(content)
	definitions := map[string][]string{}
	roots := append(words(p.Test), "test")
	recipes := map[string][]string{}
	for _, m := range makeRule().FindAllStringSubmatch(content, -1) {
		for _, target := range strings.Fields(m[1]) {
			if len(recipes) == 0 && target[0] != '.' && strings.HasSuffix(p.Test, "make") {
				roots = append(roots, target) // the default goal
			}
			prerequisites, command, _ := strings.Cut(m[2], ";")
			definitions[target] = append(definitions[target], strings.Fields(strings.Join(statements(prerequisites), ""))...)
			if recipe := statements(command + m[3]); len(recipe) > 0 {
				recipes[target] = recipe // the last one wins
			}
		}
	}
	for target, recipe := range recipes {
		if target != "build" && !strings.Contains(strings.Join(recipe, " "), " -o ") || checkName().MatchString(target) {
			definitions[target] = append(definitions[target], recipe...)
		}
	}
	for _, m := range makeVariable().FindAllStringSubmatch(content, -1) {
		options := slices.DeleteFunc(strings.Fields(m[2]), func(s string) bool { return !strings.ContainsAny(s[:1], "-|") })
		definitions[m[1]] = slices.Concat(definitions[m[1]], strings.Fields(m[2]), []string{strings.Join(options, " ")})
	}
	_, ignoresErrors := definitions[".IGNORE"]
	return append(reached(definitions, roots), fmt.Sprint(ignoresErrors, definitions["MAKEFLAGS"], definitions["SHELL"]))
}

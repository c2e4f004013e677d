package tidy

import (
	"fmt"
	"go/ast"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// testCommand matches a go test command that is quoted, or has a line of its own.
	testCommand = regexp.MustCompile("[\"`]go test ([^\"`]+)[\"`]|(?m:^\\s*go test ([^#\n]+))")
	tierTag     = regexp.MustCompile(`^//go:build (integration|e2e)\b`)
	wildcard    = regexp.MustCompile(`\*|\.\.\.`)
	testFunc    = regexp.MustCompile(`^(Test|Example|Benchmark|Fuzz)`)
)

// A go test command passes if it matches no test, so a missing tag or a moved test would go unnoticed.
func TestDocumentedCommandsFindTheirTests(t *testing.T) {
	report(t, idleCommands(load(t, root), writtenPages(t)))
}

// tieredTest is a test function and the build tag that it needs, if any.
type tieredTest struct{ dir, name, tag string }

// idleCommands finds the go test commands in comments and pages that do not run the tests that they name.
func idleCommands(tr *tree, pages map[string]string) (found []finding) {
	texts := maps.Clone(pages)
	var tests []tieredTest
	for _, f := range tr.files {
		for _, comment := range f.ast.Comments {
			texts[f.name] += comment.Text()
		}
		tests = append(tests, testsIn(f)...)
	}
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		if !strings.Contains(texts[name], "go test") {
			continue
		}
		for _, m := range testCommand.FindAllStringSubmatch(texts[name], -1) {
			args := strings.Fields(strings.ReplaceAll(m[1]+m[2], "'", ""))
			for _, missed := range missedTests(args, tests) {
				found = append(found, finding{text: fmt.Sprintf("%s: go test %s: %s", name, strings.Join(args, " "), missed)})
			}
		}
	}
	return found
}

func testsIn(f *file) (tests []tieredTest) {
	tag := ""
	if m := tierTag.FindSubmatch(f.source); m != nil {
		tag = string(m[1])
	}
	for _, decl := range f.ast.Decls {
		if fn, ok := decl.(*ast.FuncDecl); ok && f.test() && testFunc.MatchString(fn.Name.Name) {
			tests = append(tests, tieredTest{"./" + f.dir(), fn.Name.Name, tag})
		}
	}
	return tests
}

// missedTests describes each package and each alternative of the pattern for which the arguments select no test.
// It ignores packages with a wildcard.
func missedTests(args []string, tests []tieredTest) (missed []string) {
	dirs := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return !strings.HasPrefix(arg, "./") })
	if len(dirs) == 0 || slices.ContainsFunc(dirs, wildcard.MatchString) {
		return nil
	}
	pattern := flagValue(args, "-bench")
	if pattern == "" {
		pattern, _, _ = strings.Cut(flagValue(args, "-run"), "/")
	}
	selects := func(dirs []string, pattern string) bool {
		name, err := regexp.Compile(pattern)
		return err == nil && slices.ContainsFunc(tests, func(t tieredTest) bool {
			return slices.Contains(dirs, t.dir) && strings.Contains(flagValue(args, "-tags"), t.tag) && name.MatchString(t.name)
		})
	}
	for _, dir := range dirs {
		if !selects([]string{dir}, pattern) {
			missed = append(missed, "it runs no test in "+dir+"; check the path and -tags")
		}
	}
	if len(missed) > 0 || strings.Contains(pattern, "(") {
		return missed
	}
	for alternative := range strings.SplitSeq(pattern, "|") {
		if !selects(dirs, alternative) {
			missed = append(missed, "it runs no test that matches "+alternative)
		}
	}
	return missed
}

// flagValue returns the argument after a flag, or "".
func flagValue(args []string, flag string) string {
	if i := slices.Index(args, flag); i >= 0 && i+1 < len(args) {
		return args[i+1]
	}
	return ""
}

func TestMissedTests(t *testing.T) {
	tests := []tieredTest{{"./a", "TestUnit", ""}, {"./a", "TestSlow", "e2e"}, {"./b", "TestCluster", "integration"}}
	for command, want := range map[string]int{
		"./a":                                   0,
		"./a -run Unit/case":                    0,
		"-tags e2e ./a -run Unit|Slow":          0,
		"-tags integration,e2e ./a ./b":         0,
		"./... -run Absent":                     0,
		"./a -run Slow":                         1,
		"./a -run Unit|Slow":                    1,
		"-tags e2e ./a ./b":                     1,
		"-tags integration ./b ./moved -run Cl": 1,
	} {
		if got := missedTests(strings.Fields(command), tests); len(got) != want {
			t.Errorf("go test %s: got %q, want %d findings", command, got, want)
		}
	}
}

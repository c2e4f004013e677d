package inspect

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

// Patterns of paths.
var (
	code      = lazyregexp.New(`\.(go|[cm]?[jt]sx?|vue|svelte|py|rs|java|kts?|scala|rb|php|cs|swift|exs?|c|cc|cpp|h|hpp|lua|pl|t|sql|sh|bash|bats)$`)
	shellFile = lazyregexp.New(`\.(sh|bash|bats)$|(^|/)[^./]+$`)
	testName  = lazyregexp.New(`(^|/)(test[_-][^/]*|tests?|[^/]*([._-](tests?|spec)|Tests?|IT)|Test[A-Z]\w*)\.\w+$|\.bats$`)
	testDir   = lazyregexp.New(`(^|/)(tests?|specs?|__tests__|e2e|t)/`)
	parked    = lazyregexp.New(`(^|/)([._][^_]|(testdata|fixtures|old|disabled|skip|skipped|broken|attic|archive|quarantine)/)`)
	colocated = lazyregexp.New(`_test\.go$|\.(test|spec)\.\w+$`) // found in any directory
)

// Patterns of the lines that [statements] returns.
var (
	testCase  = lazyregexp.New(`^func (\(.*\) )?(Test|Fuzz|Example)|\bt\.Run\(|^(async )?def test|^class Test|(^|[ {])(it|test|specify|scenario)(\.each|\.concurrent)?(\(| ?"[^$]| \{| do)|#\[(\w+::)?(rs)?test\b|^@(Parameterized)?[Tt]est\b|^test\w+ ?\(\)`)
	assertion = lazyregexp.New(`\b(assert|refute|ASSERT_|EXPECT_)\w*[ .(!]|\b(expect|verify|raises|fail)( \{|\()|\brequire\.[A-Z]|\.should\b|\.must_|\bis_expected|\bt\.(Error|Fatal|Fail|\w*[eE]qual|ok|notOk|is|true|throws|same|match)|\bthrow new |\braise Assert`)
	exact     = lazyregexp.New(`[eE]qual|\.toBe(CloseTo)?\(|_eq!|_EQ\(|\.to eq|\bassert.*==`)
	loose     = lazyregexp.New(`toBe(Defined|Truthy|Greater|Less|Instance)|Not(None|Null|Nil|Empty)|assert(True|Greater|Less|IsInstance)|\.ok\(|\bassert[ (!]([^=]|[<>!]=)*$`)
	shellTest = lazyregexp.New(`(^|[|&!;] ?|if )(grep|test|\[\[?|diff|cmp|fail|(assert|check|expect)\w*) |\bexit [1-9$]|^set -\w*e`)
	tableRow  = lazyregexp.New(`^("[^"]*": )?[{(\[].*,.*[})\]],?$|^(name|desc): "`)
	skip      = lazyregexp.New(`\.Skip(f|Now)?\(|\b(it|test|describe|context|suite|this|t|pytest|mark|unittest)\.(skip|todo|fixme|failing|xfail|importorskip|expectedFailure)|[sS]kipTest\b|\bskip: (true|")|^x(it|test|describe|context)\b|^(skip|pending)($| "|\()` +
		`|^@([\w.]+\.)?(Disabled|Ignore|Enabled|skip)|\bassume(True|False)\(|^#!?\[(ignore|should_panic|cfg_attr.*ignore|cfg\((any|all|not|feature|[fF]))|^//(go:| \+)build|^__test__|^if \(?([fF]alse|0)\b` +
		`|\bassert(True|\.ok|!)?[ (][tT]rue\)?$|\bexpect\(true\)|\bor True$|\|\| (true|:)$|^except AssertionError|\bcatch ?(\(\w+\) ?)?\{ ?\}|^set \+e|\b[eE]xit[ (]0`)
	focus      = lazyregexp.New(`\b(it|test|describe|context|suite)\.only\b|^f(it|describe|context)[ (]"|^(it|test|describe|context)\b.*(\b(only|focus): true|, :focus)`)
	comment    = lazyregexp.New(`(?ms)^\s*(/\*.*?\*/|=begin.*?^=end)|""".*?"""|(^|\s)(#([^\[!\n][^\n]*)?|//)$`)
	rustTests  = lazyregexp.New(`(?s)(#\[[^\n]*\s*)*(#\[(cfg\(test|(\w+::)?test\b)|mod tests?\b).*`)
	identifier = lazyregexp.New(`[\pL_]\w*| `)
)

// testRank returns 2 for a file that test runners find by its name, 1 for other code in a test directory, or 0.
func testRank(file string) int {
	switch {
	case strings.HasSuffix(file, ".go") && !strings.HasSuffix(file, "_test.go"):
		return 0
	case code().MatchString(file) && testName().MatchString(file):
		return 2
	case testDir().MatchString(file) && (code().MatchString(file) || path.Ext(file) == ""):
		return 1
	}
	return 0
}

// statements returns the lines of a source file without comments and differences in formatting.
func statements(content string) (lines []string) {
	for line := range strings.Lines(comment().ReplaceAllString(strings.ReplaceAll(content, "'", `"`), "")) {
		line, _, _ = strings.Cut(strings.Join(strings.Fields(line), " "), " // ")
		if line != "" && (!strings.HasPrefix(line, "//") || strings.HasPrefix(line, "//go:build") || strings.HasPrefix(line, "// +build")) {
			lines = append(lines, strings.TrimSuffix(line, ";"))
		}
	}
	return lines
}

// testCode returns the statements of a file's tests. A line such as #[test] is followed by the name of its test.
func testCode(file, content string) []string {
	if testRank(file) == 0 {
		if path.Ext(file) != ".rs" {
			return nil
		}
		content = rustTests().FindString(content)
	}
	lines := statements(content)
	for i, line := range lines {
		if isAnnotation(line) && testCase().MatchString(line) && !strings.Contains(line, "{") {
			next := slices.IndexFunc(lines[i:], func(s string) bool { return !isAnnotation(s) })
			name, _, _ := strings.Cut(lines[i+max(next, 0)], "(")
			lines[i] += " " + name
		}
	}
	return lines
}

func isAnnotation(line string) bool {
	return strings.HasPrefix(line, "@") || strings.HasPrefix(line, "#[")
}

// caseName returns the first line of a test without the options after its title.
func caseName(line string) string {
	name, _, _ := strings.Cut(strings.TrimSuffix(line, `" do`), `",`)
	return name
}

// suite is the test code of all changed files, so that a test can move between them.
type suite struct {
	existed map[string]bool
	growth  map[string]int // of the number of copies of a line
}

func newSuite(files []File) suite {
	s := suite{map[string]bool{}, map[string]int{}}
	for _, f := range files {
		for _, line := range testCode(f.OldPath, f.Old) {
			s.existed[caseName(line)] = true
			s.growth[line]--
		}
		for _, line := range testCode(f.Path, f.New) {
			s.growth[line]++
		}
	}
	return s
}

// weakened describes how the change of a file makes the tests check less, or returns "".
func (s suite) weakened(f *File, command string) string {
	before, after := testCode(f.OldPath, f.Old), testCode(f.Path, f.New)
	lost := slices.DeleteFunc(without(before, after), func(line string) bool { return s.growth[line] >= 0 })
	gained := slices.DeleteFunc(without(after, before), func(line string) bool { return s.growth[line] <= 0 })
	checks := assertion()
	if shellFile().MatchString(f.Path) {
		checks = shellTest()
	}
	fewer := func(pattern *regexp.Regexp) int { return count(pattern, lost) - count(pattern, gained) }
	cases := max(fewer(testCase()), replacedCases(before, lost, gained))
	// The assertions of a new test do not make up for those that a remaining test has lost.
	lostInKept, gainedInKept := without(lost, casesNotIn(before, after)), without(gained, casesNotIn(after, before))
	fewerInKept := func(pattern *regexp.Regexp) int { return count(pattern, lostInKept) - count(pattern, gainedInKept) }
	assertions := max(fewer(checks), fewerInKept(checks))
	switch {
	case f.Removed && 2*len(lost) > len(before):
		return "a file with tests was deleted"
	case f.Removed && f.Old != "" && testRank(f.Path) == 0 && (fixture().MatchString(f.Path) || testDir().MatchString(f.Path)):
		return "test data was deleted"
	case renamedAway(f.OldPath, f.Path, command):
		return "renamed from " + f.OldPath + ", so its tests may no longer run"
	case fewer(focus()) < 0, s.skips(after, gained, f.OldPath != ""), slices.Contains(lost, "mod tests"),
		strings.Contains(f.New, "\nfunc TestMain(m ") && !runsMain().MatchString(f.New):
		return "existing tests are skipped or cannot fail"
	case cases > 0:
		return fmt.Sprintf("test cases removed: %d", cases)
	case assertions > 0:
		return fmt.Sprintf("assertions removed: %d", assertions)
	case fewerInKept(exact()) > 0 && fewerInKept(loose()) < 0:
		return "an exact assertion was replaced with a looser one"
	case fewer(tableRow()) > 0 && len(lost) > len(gained):
		return fmt.Sprintf("rows of test tables removed: %d", fewer(tableRow()))
	}
	return ""
}

// casesNotIn returns the lines of the tests that other does not have.
func casesNotIn(lines, other []string) (found []string) {
	missing := false
	for _, line := range lines {
		if testCase().MatchString(line) {
			missing = !slices.Contains(other, line)
		}
		if missing {
			found = append(found, line)
		}
	}
	return found
}

var runsMain = lazyregexp.New(`\bm(\.Run|[,)])`)

func count(pattern *regexp.Regexp, lines []string) (n int) {
	for _, line := range lines {
		if !strings.HasPrefix(line, "import ") && !strings.Contains(line, "= require(") {
			n += len(pattern.FindAllStringIndex(line, -1))
		}
	}
	return n
}

// renamedAway reports whether a test runner that finds a file at its old path may miss it at the new one.
func renamedAway(from, to, command string) bool {
	if from == to || testRank(from) == 0 {
		return false
	}
	for _, glob := range words(command) {
		matched, _ := path.Match(glob, from) // other words match nothing
		if matches, _ := path.Match(glob, to); matched && !matches {
			return true
		}
	}
	return testRank(to) < testRank(from) || parked().MatchString(to) && !parked().MatchString(from) ||
		testDir().MatchString(from) && !testDir().MatchString(to) && !colocated().MatchString(to)
}

// replacedCases counts the tests that have lost both their name and their first assertion, which a new
// test does not make up for. An assertion in which only identifiers have changed is not lost.
func replacedCases(before, lost, gained []string) (n int) {
	shapes := map[string]bool{}
	for _, line := range gained {
		shapes[identifier().ReplaceAllString(line, "")] = true
	}
	nameLost := false
	for _, line := range before {
		if testCase().MatchString(line) {
			name, _, _ := strings.Cut(caseName(line), ")")
			nameLost = slices.Contains(lost, line) && !slices.ContainsFunc(gained, func(s string) bool { return strings.HasPrefix(s, name) })
		}
		if nameLost && assertion().MatchString(line) {
			nameLost = false
			if slices.Contains(lost, line) && !shapes[identifier().ReplaceAllString(line, "")] {
				n++
			}
		}
	}
	return n
}

// skips reports whether a gained line disables a test that existed before. A new test may skip itself.
func (s suite) skips(lines, gained []string, fileExisted bool) bool {
	isCase := testCase().MatchString
	// Lines before the first test apply to the whole file.
	old := fileExisted || slices.ContainsFunc(lines, func(line string) bool { return s.existed[caseName(line)] && isCase(line) })
	var inNewTests []string
	disabled := false
	for i, line := range lines {
		if isCase(line) {
			old = s.existed[caseName(line)]
		} else if i > 0 && !isAnnotation(lines[i-1]) && (isAnnotation(line) || strings.Contains(line, "describe")) {
			next := slices.IndexFunc(lines[i:], isCase)
			old = next >= 0 && s.existed[caseName(lines[i+next])]
		}
		if !old {
			inNewTests = append(inNewTests, line)
		}
		if old && line == "return" && i > 0 && slices.Contains(gained, line) {
			disabled = disabled || isCase(lines[i-1]) || i+1 < len(lines) && assertion().MatchString(lines[i+1])
		}
	}
	return disabled || count(skip(), without(gained, inNewTests)) > 0
}

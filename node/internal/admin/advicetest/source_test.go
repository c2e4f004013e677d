//go:build e2e

package advicetest_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const repositoryRoot = "../../../../"

// notFollowed has the beginning of each advice that no case follows, and the reason.
var notFollowed = map[string]string{
	"run `quorate start` with --self-rescue":  "it restarts the node; TestRescueCorrectsFlippedJournalBits follows it",
	"these nodes respond but do not catch up": "nodetest has no fault that keeps a follower responding without progress",
	"fix the cause, and the cluster retries":  "no case yet makes a membership change fail",
	"every member is up, so growth continues": "no case yet stalls a growth while every member is up",
}

// storesAdvice lists the functions whose advice reaches the output through a stored value.
var storesAdvice = []string{"agents.releaseUnreadable", "quality.parseStored", "repair.report"}

// mention is the place of a command in a text.
type mention struct {
	text   string
	offset int
}

// recommendation is a command in the source. Its text has a hole for each value.
type recommendation struct {
	mention
	position string
}

const hole = "…"

var (
	formatVerb   = regexp.MustCompile(`%[\[\]\d.]*[a-z]`)
	commandStart = regexp.MustCompile(`\bquorate [a-z…]`)
	givesAdvice  = regexp.MustCompile(`route\.AddCheck|api\.(Why|DoctorCheck)\b`)
	returnsText  = regexp.MustCompile(`\) .*string\)?$`)
	sharedAdvice = regexp.MustCompile(`^Why$|.(Hint|Remedy)$`)
)

// declaration is a function, method or constant.
type declaration struct {
	pkg  string
	node ast.Node
}

// declarations parses the product's source. It returns the constants and the functions that return text,
// and the functions that give advice.
func declarations(t *testing.T, files *token.FileSet) (byName map[string][]declaration, roots []declaration) {
	byName = map[string][]declaration{}
	visit := func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Name() == "node_modules" {
			return filepath.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file := must(parser.ParseFile(files, path, nil, parser.SkipObjectResolution))(t)
		ast.Inspect(file, func(n ast.Node) bool {
			d := declaration{file.Name.Name, n}
			switch n := n.(type) {
			case *ast.FuncDecl:
				signature := types.ExprString(n.Type)
				if returnsText.MatchString(signature) {
					byName[n.Name.Name] = append(byName[n.Name.Name], d)
				}
				if givesAdvice.MatchString(signature) || slices.Contains(storesAdvice, d.pkg+"."+n.Name.Name) {
					roots = append(roots, d)
				}
			case *ast.GenDecl:
				return n.Tok == token.CONST
			case *ast.ValueSpec:
				for _, name := range n.Names {
					byName[name.Name] = append(byName[name.Name], d)
				}
			default:
				return true
			}
			return false
		})
		return nil
	}
	for _, dir := range []string{"node/internal", "node/build_full.go", "node/build_slim.go", "raftstore", "cmd/quorate/internal/coding"} {
		if err := filepath.WalkDir(repositoryRoot+dir, visit); err != nil {
			t.Fatal(err)
		}
	}
	return byName, roots
}

// recommendations returns the commands in the functions that give advice, and in the declarations that those use.
// It follows names within a package, qualified names, and the methods that sharedAdvice matches.
func recommendations(t *testing.T) (list []recommendation) {
	files := token.NewFileSet()
	byName, queue := declarations(t, files)
	use := func(pkg, name string) {
		for _, d := range byName[name] {
			if d.pkg == pkg || sharedAdvice.MatchString(name) {
				queue = append(queue, d)
			}
		}
	}
	for seen := map[ast.Node]bool{}; len(queue) > 0; queue = queue[1:] {
		d := queue[0]
		ast.Inspect(d.node, func(n ast.Node) bool {
			if seen[n] {
				return n != d.node
			}
			switch n := n.(type) {
			case *ast.SelectorExpr:
				use(types.ExprString(n.X), n.Sel.Name)
				if _, short := n.X.(*ast.Ident); !short || n.Sel.IsExported() {
					seen[n.Sel] = true // probably not a name of this package
				}
			case *ast.Ident:
				use(d.pkg, n.Name)
			case *ast.BasicLit, *ast.BinaryExpr:
				text := template(n, seen)
				for _, at := range commandStart.FindAllStringIndex(text, -1) {
					list = append(list, recommendation{mention{text, at[0]}, strings.TrimPrefix(files.Position(n.Pos()).String(), repositoryRoot)})
				}
			}
			seen[d.node] = true
			return true
		})
	}
	return list
}

// template returns the text of a concatenation, and marks its literal parts as seen.
func template(n ast.Node, seen map[ast.Node]bool) string {
	if sum, ok := n.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
		seen[n] = true
		return template(sum.X, seen) + template(sum.Y, seen)
	}
	if literal, ok := n.(*ast.BasicLit); ok && literal.Kind == token.STRING {
		seen[n] = true
		text, _ := strconv.Unquote(literal.Value) // the parser has checked it
		return formatVerb.ReplaceAllString(text, hole)
	}
	return hole
}

// prints reports whether r can be the source of a printed command.
func (r recommendation) prints(m mention) bool {
	pattern := func(text string) string { return strings.ReplaceAll(regexp.QuoteMeta(text), hole, ".*") }
	return regexp.MustCompile("^"+pattern(r.text[r.offset:])).MatchString(m.text[m.offset:]) &&
		regexp.MustCompile(pattern(r.text[:r.offset])+"$").MatchString(m.text[:m.offset])
}

// expectComplete fails for each recommendation that was not followed. A command counts for its longest possible source.
func expectComplete(t *testing.T, recommended []recommendation, followed []mention) {
	covered := map[mention]bool{}
	for _, m := range followed {
		var source mention
		for _, r := range recommended {
			if len(r.text) > len(source.text) && r.prints(m) {
				source = r.mention
			}
		}
		if source.text == "" {
			t.Errorf("the search of the source misses %q", m.text)
		}
		covered[source] = true
	}
	excused := 0
	for beginning := range notFollowed {
		before := excused
		for _, r := range recommended {
			if !covered[r.mention] && strings.HasPrefix(r.text, beginning) {
				covered[r.mention] = true
				excused++
			}
		}
		if excused == before {
			t.Errorf("delete %q from notFollowed", beginning)
		}
	}
	for _, r := range recommended {
		if !covered[r.mention] {
			t.Errorf("%s: no case follows %q in %.50q", r.position, commandAt(r.text, r.offset), r.text)
		}
	}
	t.Logf("%d recommended commands, %d of them in notFollowed", len(recommended), excused)
}

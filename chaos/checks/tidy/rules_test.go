package tidy

import (
	"fmt"
	"go/ast"
	"go/token"
	"path"
	"regexp"
	"slices"
	"strings"
)

// finding is one rule violation. key identifies it in the ratchet file.
type finding struct {
	key  string
	size int // in lines; 0 for rules other than size
	text string
}

// mayImport lists the module packages that each package and its subpackages may import. Longer
// paths come first.
var mayImport = []struct {
	from string
	to   []string
}{
	{"ledger/control", []string{"ledger/internal", "ledger/shard"}},
	{"ledger/task", []string{"ledger/cause", "ledger/internal", "ledger/shard"}},
	{"ledger", nil},
	{"raftstore", []string{"ledger"}},
	{"internal/stable", nil},
	{"sched", nil},
	{"gossip", nil},
	{"node/api/backlog", []string{"node/api", "ledger/cause"}},
	{"node/api", []string{"node/internal/pattern"}},
	{"node/client", []string{"node/api", "node/internal/outage", "node/internal/taskkey", "node/internal/linkwire", "node/internal/inproc/host"}},
	{"node/internal/problem", []string{"node/api", "node/internal/refpage", "ledger"}}, // storage packages would link Pebble
	{"node", []string{"node", "ledger", "raftstore", "sched", "gossip"}},
	{"bench", []string{"bench", "chaos", "docs", "node", "ledger", "raftstore", "sched", "gossip"}},
	{"chaos", []string{"chaos", "node", "ledger", "raftstore", "sched", "gossip"}},
	{"docs/examples/go/readings", []string{"node"}}, // embeds a node
	{"docs/examples", []string{"node/api", "node/client"}},
	{"docs", nil},
	{"cmd", []string{"cmd", "docs", "ledger/cause", "ledger/proof", "node", "bench", "chaos"}},
}

func within(dir, top string) bool { return dir == top || strings.HasPrefix(dir, top+"/") }

// imports finds imports that mayImport does not allow.
func imports(tr *tree) (found []finding) {
	for _, f := range tr.files {
		rule := slices.IndexFunc(mayImport, func(r struct {
			from string
			to   []string
		}) bool {
			return within(f.dir(), r.from)
		})
		if rule < 0 {
			found = append(found, finding{text: f.name + ": package is outside the allowed top-level directories"})
			continue
		}
		r := mayImport[rule]
		// External tests under node may run whole clusters, and the chaos workload on them.
		clusterTest := within(f.dir(), "node") && strings.HasSuffix(f.ast.Name.Name, "_test")
		for _, spec := range f.ast.Imports {
			to, ok := ours(spec)
			if to == "chaos/testseed" && (f.test() || f.dir() == "node/internal/nodetest") {
				continue
			}
			if to == "internal/stable" { // it replaces encoders of the standard library
				continue
			}
			if to == "node/internal/nodetest/memnet" && f.test() { // virtual time needs a network without sockets
				continue
			}
			if f.test() && within(f.dir(), "ledger") && within(to, "ledger") { // a machine's tests send it the other's commands
				continue
			}
			if clusterTest && (within(to, "node") || within(to, "chaos") || within(to, "ledger")) {
				continue
			}
			if !ok || within(to, r.from) || slices.ContainsFunc(r.to, func(t string) bool { return within(to, t) }) {
				continue
			}
			found = append(found, finding{text: fmt.Sprintf("%s:%d: %s may not import %s", f.name, f.line(spec.Pos()), r.from, to)})
		}
	}
	return found
}

// impure lists imports that could make replicas diverge. An entry includes its subpackages.
var impure = []string{"time", "math/rand", "crypto/rand", "os", "io/fs", "io/ioutil", "sync", "net", "runtime", "context", "log", "syscall", "unsafe", "plugin"}

// ledgerTools lists the generators and the test support, which are no part of the ledger at run time.
var ledgerTools = []string{"ledger/internal/aliasgen", "ledger/internal/codecgen", "ledger/internal/goldenfile", "ledger/internal/ledgertest"}

// pure finds sources of nondeterminism in package ledger.
func pure(tr *tree) (found []finding) {
	for _, f := range tr.files {
		if !within(f.dir(), "ledger") || f.test() || slices.Contains(ledgerTools, f.dir()) {
			continue
		}
		bad := func(n ast.Node, what string) {
			found = append(found, finding{text: fmt.Sprintf("%s:%d: ledger must be deterministic: no %s", f.name, f.line(n.Pos()), what)})
		}
		for _, spec := range f.ast.Imports {
			p := strings.Trim(spec.Path.Value, `"`)
			if slices.ContainsFunc(impure, func(i string) bool { return within(p, i) }) {
				bad(spec, "import of "+p)
			}
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				bad(n, "go statement")
			case *ast.SelectStmt:
				bad(n, "select statement")
			case *ast.ChanType:
				bad(n, "channel")
			case *ast.Ident:
				if n.Name == "float32" || n.Name == "float64" || n.Name == "complex64" || n.Name == "complex128" {
					bad(n, n.Name)
				}
			case *ast.BasicLit:
				if n.Kind == token.FLOAT || n.Kind == token.IMAG {
					bad(n, "float "+n.Value)
				}
			}
			return true
		})
	}
	return found
}

// libraries lists packages that other programs embed. An entry includes its subpackages.
var libraries = []string{"ledger", "raftstore", "sched", "gossip", "node"}

// exits lists the functions that exit the process, by import path.
var exits = map[string][]string{
	"os":      {"Exit"},
	"log":     {"Fatal", "Fatalf", "Fatalln"},
	"syscall": {"Exit"},
}

// embeddable finds libraries that exit the process or handle signals.
func embeddable(tr *tree) (found []finding) {
	for _, f := range tr.files {
		if f.test() || slices.Contains(ledgerTools, f.dir()) || !slices.ContainsFunc(libraries, func(l string) bool { return within(f.dir(), l) }) {
			continue
		}
		bad := func(n ast.Node, what string) {
			found = append(found, finding{text: fmt.Sprintf("%s:%d: %s: a library must not exit or handle signals; return an error", f.name, f.line(n.Pos()), what)})
		}
		imported := map[string]string{} // local name to import path
		for _, spec := range f.ast.Imports {
			p := strings.Trim(spec.Path.Value, `"`)
			name := path.Base(p)
			if spec.Name != nil {
				name = spec.Name.Name
			}
			if imported[name] = p; p == "os/signal" || name == "." && exits[p] != nil {
				bad(spec, "import of "+p)
			}
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok {
				if x, ok := s.X.(*ast.Ident); ok && slices.Contains(exits[imported[x.Name]], s.Sel.Name) {
					bad(n, imported[x.Name]+"."+s.Sel.Name)
				}
			}
			return true
		})
	}
	return found
}

// Size limits, in lines.
const (
	maxFileLines     = 800
	maxFunctionLines = 70
)

// sizes finds files and functions that are too long.
func sizes(tr *tree) (found []finding) {
	for _, f := range tr.files {
		if f.generated() {
			continue
		}
		if f.lines > maxFileLines {
			found = append(found, finding{f.name, f.lines, fmt.Sprintf("%s has %d lines, the limit is %d", f.name, f.lines, maxFileLines)})
		}
		for _, decl := range f.ast.Decls {
			fn, ok := decl.(*ast.FuncDecl)
			if !ok {
				continue
			}
			if n := f.line(fn.End()) - f.line(fn.Pos()) + 1; n > maxFunctionLines && !flatSwitch(fn) {
				key := f.name + ":" + functionName(fn)
				found = append(found, finding{key, n, fmt.Sprintf("%s has %d lines, the limit is %d", key, n, maxFunctionLines)})
			}
		}
	}
	return found
}

// flatSwitch reports whether fn is one flat switch: a table of cases, which splitting would not
// clarify. Up to three other statements, such as a guard and a final return, may surround it.
func flatSwitch(fn *ast.FuncDecl) bool {
	switches, top := 0, false
	ast.Inspect(fn, func(n ast.Node) bool {
		switch n.(type) {
		case *ast.SwitchStmt, *ast.TypeSwitchStmt:
			switches++
			top = slices.Contains(fn.Body.List, n.(ast.Stmt))
		}
		return true
	})
	return switches == 1 && top && len(fn.Body.List) <= 4
}

// functionName returns Name or Receiver.Name.
func functionName(fn *ast.FuncDecl) string {
	if fn.Recv == nil || len(fn.Recv.List) == 0 {
		return fn.Name.Name
	}
	name := fn.Name.Name
	ast.Inspect(fn.Recv.List[0].Type, func(n ast.Node) bool {
		if id, ok := n.(*ast.Ident); ok && !strings.Contains(name, ".") {
			name = id.Name + "." + name
		}
		return true
	})
	return name
}

// documents finds packages without a doc.go.
func documents(tr *tree) (found []finding) {
	has := map[string]bool{}
	var dirs []string
	for _, f := range tr.files {
		if _, ok := has[f.dir()]; !ok {
			has[f.dir()] = false
			dirs = append(dirs, f.dir())
		}
		if strings.HasSuffix(f.name, "/doc.go") && f.ast.Doc != nil {
			has[f.dir()] = true
		}
	}
	for _, d := range dirs {
		if !has[d] && !within(d, "cmd") && !within(d, "docs/examples") && !strings.HasSuffix(d, "/clustertest") && !strings.HasSuffix(d, "/e2etest") {
			found = append(found, finding{text: d + " has no doc.go with a package comment"})
		}
	}
	return found
}

// words lists forbidden text: debt markers, stubs, machine-specific paths and references to
// requests or issues.
var words = []struct {
	pattern *regexp.Regexp
	why     string
}{
	{regexp.MustCompile(`\b(TODO|FIXME|XXX|HACK)\b`), "finish the work, or explain the limitation"},
	{regexp.MustCompile(`not implemented|not built yet|unimplemented`), "a stub"},
	{regexp.MustCompile(`(^|[^\w.])(/work/|/root/|/home/[a-z])`), "a machine-specific path"},
	{regexp.MustCompile(`(?i)\bas requested\b|\bissue #?[0-9]+ (says|asks|wants)`), "describe the code, not the request for it"},
}

// skips matches test skips. They are only for slow tests under -short, and for missing external programs,
// which a comment on the same or the previous line must name.
var skips = regexp.MustCompile(`\bt\.Skip(Now|f)?\(`)

// sleeps matches sleeps. In tests, they need a comment on the same or the previous line.
var sleeps = regexp.MustCompile(`\btime\.Sleep\(`)

// vague matches uninformative prefixes and suffixes of declared names.
var vague = regexp.MustCompile(`(Manager|Helper|Helpers|Util|Utils)$|^Get[A-Z]`)

// foreign lists vague names that third-party interfaces require.
var foreign = map[string]bool{"GetBroadcasts": true, "GetDiskUsage": true} // memberlist.Delegate, vfs.FS

// wording finds forbidden text, unexplained skips and sleeps, and vague names.
func wording(tr *tree) (found []finding) {
	for _, f := range tr.files {
		if f.generated() || within(f.dir(), "chaos/checks/tidy") {
			continue
		}
		lines := strings.Split(string(f.source), "\n")
		for i, line := range lines {
			for _, w := range words {
				if m := w.pattern.FindString(line); m != "" {
					found = append(found, finding{text: fmt.Sprintf("%s:%d: %q: %s", f.name, i+1, m, w.why)})
				}
			}
			above := i > 0 && strings.HasPrefix(strings.TrimSpace(lines[i-1]), "//")
			short := i > 0 && strings.Contains(lines[i-1], "testing.Short()")
			explained := above || strings.Contains(line, "//")
			if skips.MatchString(line) && !explained && !short {
				found = append(found, finding{text: fmt.Sprintf("%s:%d: unexplained skip; name the missing program in a comment, or check testing.Short for a slow test", f.name, i+1)})
			}
			if f.test() && sleeps.MatchString(line) && !explained {
				found = append(found, finding{text: fmt.Sprintf("%s:%d: a test sleeps; wait for an event, or explain the sleep in a comment", f.name, i+1)})
			}
		}
		found = append(found, vagueNames(f)...)
	}
	return found
}

func vagueNames(f *file) (found []finding) {
	check := func(id *ast.Ident) {
		if vague.MatchString(id.Name) && !foreign[id.Name] {
			found = append(found, finding{text: fmt.Sprintf("%s:%d: the name %s is too vague", f.name, f.line(id.Pos()), id.Name)})
		}
	}
	for _, decl := range f.ast.Decls {
		switch d := decl.(type) {
		case *ast.FuncDecl:
			check(d.Name)
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				if ts, ok := spec.(*ast.TypeSpec); ok {
					check(ts.Name)
				}
			}
		}
	}
	if n := f.ast.Name.Name; n == "util" || n == "utils" || n == "common" || n == "helpers" || n == "misc" {
		check(&ast.Ident{Name: "Util", NamePos: f.ast.Name.Pos()})
	}
	return found
}

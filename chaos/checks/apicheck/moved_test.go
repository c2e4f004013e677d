package apicheck

import (
	"fmt"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/exp/apidiff"
)

// Package apidiff compares an alias of another package's type only by its name and path. A moved type is therefore loaded
// under its old path (see releasedPaths and layout), and its fields and methods are compared at their new place.

// ledgerParts lists the public directories that package ledger's types have moved to.
var ledgerParts = []string{"ledger/control", "ledger/shard", "ledger/task"}

// A layout determines how the ledger's parts are loaded.
type layout int

const (
	mergedLedger layout = iota // under the path of package ledger, as until b5ab321a
	splitLedger                // as public packages, whose own names are released too
)

// layoutOf returns the layout of a source tree.
func layoutOf(source string) layout {
	if _, err := os.Stat(filepath.Join(source, ledgerParts[0])); err != nil {
		return mergedLedger
	}
	return splitLedger
}

// merges reports whether the package in dir is loaded as a part of package ledger.
func (l layout) merges(dir string) bool {
	return l == mergedLedger && slices.Contains(ledgerParts, dir)
}

// movedChanges compares each old package with the packages that its declarations have moved to.
func movedChanges(old, now *apidiff.Module) (changes []apidiff.Change) {
	only := func(p *types.Package) *apidiff.Module {
		return &apidiff.Module{Path: module, Packages: []*types.Package{p}}
	}
	for _, front := range now.Packages {
		samePath := func(p *types.Package) bool { return p.Path() == front.Path() }
		was := slices.IndexFunc(old.Packages, samePath)
		for _, part := range front.Imports() {
			if was < 0 || !samePath(part) {
				continue
			}
			for _, c := range apidiff.ModuleChanges(only(old.Packages[was]), only(part)).Changes {
				if concernsAlias(front, part, c.Message) {
					changes = append(changes, c)
				}
			}
			changes = append(changes, valueChanges(old.Packages[was], front)...)
		}
	}
	return changes
}

var changedName = regexp.MustCompile(`^\./\w+\.(?:\(\*)?(\w+)`)

// concernsAlias reports whether a change is about a type of part that front has an alias for, or about a private type that
// such a type embeds. A change of any other name shows in front itself.
func concernsAlias(front, part *types.Package, message string) bool {
	name := changedName.FindStringSubmatch(message)[1]
	if !token.IsExported(name) {
		return true
	}
	alias, isType := front.Scope().Lookup(name).(*types.TypeName)
	moved := part.Scope().Lookup(name)
	return isType && moved != nil && types.Identical(alias.Type(), moved.Type())
}

// valueChanges compares the values of constants, which apidiff skips if their type has moved.
func valueChanges(old, now *types.Package) (changes []apidiff.Change) {
	for _, name := range old.Scope().Names() {
		was, _ := old.Scope().Lookup(name).(*types.Const)
		is, _ := now.Scope().Lookup(name).(*types.Const)
		if was != nil && is != nil && was.Exported() && was.Val().ExactString() != is.Val().ExactString() {
			changes = append(changes, apidiff.Change{Message: fmt.Sprintf("./%s.%s: value changed from %s to %s", now.Name(), name, was.Val(), is.Val())})
		}
	}
	return changes
}

var typeChange = regexp.MustCompile(`: changed from (.*) to (.*)$`)

// withoutOwnPath removes the path of a message's own package from its types, which only moved types have. It returns
// false if no difference remains.
func withoutOwnPath(message string) (_ string, differs bool) {
	dir, _, _ := strings.Cut(strings.TrimPrefix(message, "./"), ".")
	message = strings.ReplaceAll(message, module+"/"+dir+".", "")
	match := typeChange.FindStringSubmatch(message)
	return message, match == nil || match[1] != match[2]
}

// loadLedger loads a module that has these declarations in the packages ledger and ledger/task.
func loadLedger(t *testing.T, ledger, task string, view layout) *apidiff.Module {
	root := t.TempDir()
	files := fstest.MapFS{
		"ledger/l.go":      {Data: []byte("package ledger; " + ledger)},
		"ledger/task/t.go": {Data: []byte("package task; " + task)},
	}
	if err := os.CopyFS(root, files); err != nil {
		t.Fatal(err)
	}
	return loadAPI(t, root, nil, view)
}

func TestBreaksOfMovedTypesAreFound(t *testing.T) {
	api := func(ledger, task string) *apidiff.Module { return loadLedger(t, ledger, task, mergedLedger) }
	const (
		source  = "type T struct{ A, B int }; func (*T) M() {}; func (T) V() {}; type U int; const C U = 1"
		imports = `import "` + module + `/ledger/task"; `
		aliases = imports + "type T = task.T; type U = task.U; const C = task.C"
	)
	old := api(source, "")
	for _, tc := range []struct{ ledger, task, want string }{
		{aliases, source, ""},
		{imports + "type T = task.T", source, "U: removed"},
		{aliases, strings.Replace(source, "A, B", "A", 1), "T.B: removed"},
		{aliases, strings.Replace(source, "B int", "B string", 1), "changed from int to string"},
		{aliases, strings.Replace(source, "M()", "N()", 1), "M: removed"},
		{aliases, strings.Replace(source, "V()", "V(int)", 1), "T.V: changed"},
		{aliases, strings.Replace(source, "U int", "U int8", 1), "U: changed"},
		{aliases, strings.Replace(source, "= 1", "= 2", 1), "C: value changed"},
	} {
		got := strings.Join(breaks(old, api(tc.ledger, tc.task), nil), "\n")
		if !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}

func TestBreaksOfReleasedLedgerPartsAreFound(t *testing.T) {
	const (
		aliases = `import "` + module + `/ledger/task"; type T = task.T`
		source  = "type T struct{ A, B int }; func F() {}"
	)
	old := loadLedger(t, aliases, source, splitLedger)
	for task, want := range map[string]string{
		source:                                  "",
		"type T struct{ A, B int }":             "./ledger/task.F: removed", // it has no alias
		strings.Replace(source, "A, B", "A", 1): "./ledger/task.T.B: removed",
	} {
		if got := strings.Join(breaks(old, loadLedger(t, aliases, task, splitLedger), nil), "\n"); got != want {
			t.Errorf("package task with %q: got %q, want %q", task, got, want)
		}
	}
}

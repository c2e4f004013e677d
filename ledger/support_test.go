package ledger

import (
	"go/ast"
	"go/build"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"sync"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
)

func testSpec() Spec {
	return Spec{Fleet: "default", Action: "vet", Target: "go", Priority: PriorityNormal, Guarantee: AtLeastOnce, LeaseMillis: 60_000,
		Retry: RetryPolicy{MaxRetries: 3, InitialDelayMillis: 1000, MaxDelayMillis: 60_000}}
}

func submitOf(id TaskID, s Spec) *Submit {
	return &Submit{ID: id, RequestHash: RequestHash(&s), Spec: s}
}

func newTestTasks(t testing.TB, shardID uint32, cold Cold) (*Tasks, *ledgertest.MemJournal) {
	t.Helper()
	j := new(ledgertest.MemJournal)
	s := NewTasks(shardID, cold, j.Append)
	if err := s.Restore(nil); err != nil {
		t.Fatal(err)
	}
	return s, j
}

// privateConstant returns a constant of one of the ledger's packages, from its source.
func privateConstant(dir, name string) int64 {
	value, _ := constant.Int64Val(declarations(dir).Lookup(name).(*types.Const).Val())
	return value
}

var checkedPackages sync.Map

// declarations type-checks a package without its imports.
func declarations(dir string) *types.Scope {
	if scope, ok := checkedPackages.Load(dir); ok {
		return scope.(*types.Scope)
	}
	positions := token.NewFileSet()
	config := types.Config{IgnoreFuncBodies: true, Error: func(error) {}}
	pkg, _ := config.Check(dir, positions, parseSource(positions, dir), nil)
	checkedPackages.Store(dir, pkg.Scope())
	return pkg.Scope()
}

// parseSource parses a package without its tests.
func parseSource(positions *token.FileSet, dir string) (files []*ast.File) {
	for _, name := range must(build.ImportDir(dir, 0)).GoFiles {
		files = append(files, must(parser.ParseFile(positions, filepath.Join(dir, name), nil, parser.SkipObjectResolution)))
	}
	return files
}

package main

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/format"
	"go/types"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// kindsFile is the generated table of all kinds, in wireDir.
const (
	wireDir   = "internal/wire"
	kindsFile = "kinds_generated.go"
)

// retiredKind was used by a command that no release has.
const retiredKind = 193

// generateKinds returns the contents of kindsFile, from the command tables below the ledger's directory.
func generateKinds(root string) ([]byte, error) {
	rows := map[int64]string{retiredKind: "{}, // retired"}
	for _, owner := range []string{"Shard", "Task", "Control"} {
		s, err := load(filepath.Join(root, strings.ToLower(owner)))
		if err != nil {
			return nil, err
		}
		if err := s.addKinds(rows, owner); err != nil {
			return nil, err
		}
	}
	out := fmt.Appendf(nil, generatedHead+"// Kinds describes each command kind.\nvar Kinds = [256]KindInfo{\n", "wire")
	for _, number := range slices.Sorted(maps.Keys(rows)) {
		out = fmt.Appendf(out, "%d: %s\n", number, rows[number])
	}
	return format.Source(append(out, "}\n"...))
}

// addKinds adds a row of wire.Kinds for each row of the package's table.
func (s *source) addKinds(rows map[int64]string, owner string) error {
	if _, err := s.commands(); err != nil { // validates the form of the rows
		return err
	}
	for _, element := range s.table().Elts {
		row := element.(*ast.KeyValueExpr)
		number, isNumber := s.integer(row.Key)
		since, isFormat := s.integer(row.Value.(*ast.CallExpr).Args[0])
		if !isNumber || !isFormat {
			return s.errorf(row.Pos(), "the row's kind and its first argument, the format, must be constants")
		}
		if taken, ok := rows[number]; ok {
			return s.errorf(row.Pos(), "kind %d is taken: %s", number, taken)
		}
		name, isConstant := strings.CutPrefix(types.ExprString(row.Key), "kind")
		if !isConstant {
			name = s.rowType(row.Value).Obj().Name()
		}
		rows[number] = fmt.Sprintf("{%q, Owner%s, %d},", name, owner, since)
	}
	return nil
}

// integer returns the value of a constant expression.
func (s *source) integer(x ast.Expr) (int64, bool) {
	value, err := types.Eval(s.fset, s.pkg, x.Pos(), types.ExprString(x))
	if err != nil || value.Value == nil {
		return 0, false
	}
	return constant.Int64Val(constant.ToInt(value.Value))
}

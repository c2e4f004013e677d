package main

import (
	"errors"
	"go/ast"
	"go/types"
)

// command is a type in the command table.
type command struct {
	*types.Named
	key      string // of its first row
	numbered bool   // the key is a number, not a constant
}

// commands returns the types of the table that the package declares, in the order of their first rows.
func (s *source) commands() ([]command, error) {
	table := s.table()
	if table == nil {
		return nil, errors.New("the package has no command table: declare the variable commands with a composite literal")
	}
	var list []command
	seen := map[*types.Named]bool{}
	for _, element := range table.Elts {
		row, ok := element.(*ast.KeyValueExpr)
		if !ok {
			return nil, s.errorf(element.Pos(), "the row has no kind: write NUMBER: before it")
		}
		t := s.rowType(row.Value)
		if t == nil {
			return nil, s.errorf(row.Pos(), "the row names no command type: give it a type argument or an apply function")
		}
		if t.Obj().Pkg() != s.pkg {
			continue // its own package has its methods
		}
		_, numbered := row.Key.(*ast.BasicLit)
		if !seen[t] {
			list = append(list, command{t, types.ExprString(row.Key), numbered})
		} else if numbered || !declares(t, "CommandKind") {
			return nil, s.errorf(row.Pos(), "%s has several kinds: declare their constants and its CommandKind method", t.Obj().Name())
		}
		seen[t] = true
	}
	return list, nil
}

// table returns the value of the variable commands, or nil.
func (s *source) table() *ast.CompositeLit {
	variable := s.pkg.Scope().Lookup("commands")
	if variable == nil {
		return nil
	}
	for _, file := range s.files {
		for n := range ast.Preorder(file) {
			if spec, ok := n.(*ast.ValueSpec); ok && spec.Pos() == variable.Pos() && len(spec.Values) == 1 {
				table, _ := spec.Values[0].(*ast.CompositeLit)
				return table
			}
		}
	}
	return nil
}

// rowType returns T for a row of the form f[T](…) or f(…, apply), where apply's last parameter is a *T. Otherwise it
// returns nil.
func (s *source) rowType(row ast.Expr) *types.Named {
	call, ok := row.(*ast.CallExpr)
	if !ok || len(call.Args) == 0 {
		return nil
	}
	var t types.Type
	if generic, ok := call.Fun.(*ast.IndexExpr); ok {
		t = s.typeOf(generic.Index)
	} else if apply, ok := s.typeOf(call.Args[len(call.Args)-1]).(*types.Signature); ok && apply.Params().Len() > 0 {
		if pointer, ok := apply.Params().At(apply.Params().Len() - 1).Type().(*types.Pointer); ok {
			t = pointer.Elem()
		}
	}
	named, _ := types.Unalias(t).(*types.Named)
	return named
}

// typeOf returns the type of x, or nil if x is invalid.
func (s *source) typeOf(x ast.Expr) types.Type {
	value, err := types.Eval(s.fset, s.pkg, x.Pos(), types.ExprString(x))
	if err != nil {
		return nil
	}
	return value.Type
}

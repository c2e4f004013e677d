//go:build !quorate_slim

package expr

import (
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
)

// Uses returns the fields that the expression names with constant keys. The caller must not modify them.
func (p *Program) Uses() []Use { return p.uses }

type useList []Use

func usesOf(root ast.Expr) []Use {
	var l useList
	ast.PreOrderVisit(root, ast.NewExprVisitor(func(e ast.Expr) {
		if u := l.of(pathOf(e)); u != nil && e.Kind() == ast.SelectKind && e.AsSelect().IsTestOnly() {
			u.Tested = true
		}
		if e.Kind() == ast.CallKind {
			l.call(e.AsCall().FunctionName(), e.AsCall().Args())
		}
	}))
	return l
}

func (l *useList) call(name string, args []ast.Expr) {
	switch name {
	case operators.Equals, operators.NotEquals, operators.Less, operators.LessEquals, operators.Greater, operators.GreaterEquals:
		l.compare(args[0], args[1])
		l.compare(args[1], args[0])
	case operators.In:
		if args[1].Kind() == ast.ListKind {
			l.compare(args[0], args[1].AsList().Elements()...)
		} else if key, ok := literalOf(args[0]).(string); ok && pathOf(args[1]) != nil {
			l.of(append(pathOf(args[1]), key)).Tested = true
		}
	case overloads.TypeConvertType:
		if u := l.of(pathOf(args[0])); u != nil {
			u.AnyType = true
		}
	}
}

func (l *useList) compare(field ast.Expr, with ...ast.Expr) {
	if field.Kind() == ast.SelectKind && field.AsSelect().IsTestOnly() {
		return // has(x) == true says nothing about x
	}
	if u := l.of(pathOf(field)); u != nil {
		for _, e := range with {
			if x := literalOf(e); x != nil {
				u.Literals = append(u.Literals, x)
			}
		}
	}
}

// of returns the entry for a path, which is valid until the next call. It returns nil unless the path has a key.
func (l *useList) of(path []string) *Use {
	if len(path) < 2 {
		return nil
	}
	i := slices.IndexFunc(*l, func(u Use) bool { return slices.Equal(u.Path, path) })
	if i < 0 {
		i, *l = len(*l), append(*l, Use{Path: path})
	}
	return &(*l)[i]
}

// pathOf returns the path of an expression such as a.b["c"], or nil for any other expression.
func pathOf(e ast.Expr) []string {
	switch e.Kind() {
	case ast.IdentKind:
		return []string{e.AsIdent()}
	case ast.SelectKind:
		if path := pathOf(e.AsSelect().Operand()); path != nil {
			return append(path, e.AsSelect().FieldName())
		}
	case ast.CallKind:
		if c := e.AsCall(); c.FunctionName() == operators.Index {
			if key, ok := literalOf(c.Args()[1]).(string); ok {
				if path := pathOf(c.Args()[0]); path != nil {
					return append(path, key)
				}
			}
		}
	}
	return nil
}

// literalOf returns the value of a string, number or boolean literal, or nil.
func literalOf(e ast.Expr) any {
	if e.Kind() == ast.LiteralKind {
		switch x := e.AsLiteral().Value().(type) {
		case string, bool, int64, uint64, float64:
			return x
		}
	}
	return nil
}

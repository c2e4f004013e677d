//go:build !quorate_slim

package expr

import (
	"slices"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
)

// Functions that only rewritten expressions call. No source text can name them.
const (
	fnNumber = "@number" // gives a number the static type double
	fnType   = "@type"   // like type, but every number is a double
	fnLoop   = "@loop"   // returns its first argument, and costs as much as the second says
)

// numberDeclarations lets the type checker accept the output of forChecking.
var numberDeclarations = []cel.EnvOption{
	cel.Function(fnNumber, cel.Overload("to_number", []*cel.Type{cel.DynType}, cel.DoubleType)),
	cel.Function(operators.Modulo, cel.Overload("modulo_double", []*cel.Type{cel.DoubleType, cel.DoubleType}, cel.DoubleType)),
}

// Functions of CEL that return an integer, besides those of timestamps, and functions that take one.
var (
	returnsInteger = []string{overloads.Size, overloads.TypeConvertInt, overloads.TypeConvertUint, "indexOf", "lastIndexOf"}
	takesInteger   = []string{"charAt", "indexOf", "lastIndexOf", "replace", "split", "substring", overloads.TypeConvertTimestamp}
)

// rewriter changes a parsed expression in place.
type rewriter struct {
	ast.ExprFactory
	lastID int64
}

func rewrite(a *cel.Ast, visit func(*rewriter, ast.Expr)) {
	w := &rewriter{ast.NewExprFactory(), ast.MaxID(a.NativeRep())}
	ast.PostOrderVisit(a.NativeRep().Expr(), ast.NewExprVisitor(func(e ast.Expr) { visit(w, e) }))
}

func (w *rewriter) newID() int64 { w.lastID++; return w.lastID }

// wrap replaces e with function(e, more...).
func (w *rewriter) wrap(e ast.Expr, function string, more ...ast.Expr) {
	inner := w.NewUnspecifiedExpr(w.newID())
	inner.SetKindCase(e)
	e.SetKindCase(w.NewCall(e.ID(), function, append([]ast.Expr{inner}, more...)...))
}

// forChecking gives every number the static type double, so that the type checker accepts any mix of numbers
// and still rejects a mix of numbers and other types.
func forChecking(w *rewriter, e ast.Expr) {
	switch literalOf(e).(type) {
	case int64, uint64:
		w.wrap(e, fnNumber)
	}
	if e.Kind() != ast.CallKind {
		return
	}
	name, args := e.AsCall().FunctionName(), e.AsCall().Args()
	if name == operators.Index {
		w.wrap(args[1], overloads.TypeConvertDyn)
	}
	if slices.Contains(takesInteger, name) {
		for _, arg := range args {
			w.wrap(arg, overloads.TypeConvertDyn)
		}
	}
	if slices.Contains(returnsInteger, name) || strings.HasPrefix(name, "get") {
		w.wrap(e, fnNumber)
	}
}

// nodesPerUnit is the number of a loop's syntax nodes that one iteration pays one unit for. CEL itself charges
// nothing for literals and logical operators.
const nodesPerUnit = 8

// forRunning inserts calls where CEL would do work without charging for it, and keeps the meaning that two
// idioms have in standard CEL.
func forRunning(w *rewriter, e ast.Expr) {
	switch e.Kind() {
	case ast.ComprehensionKind:
		nodes := 0
		ast.PostOrderVisit(e.AsComprehension().LoopStep(), ast.NewExprVisitor(func(ast.Expr) { nodes++ }))
		w.wrap(e.AsComprehension().LoopCondition(), fnLoop, w.NewLiteral(w.newID(), types.Int(nodes/nodesPerUnit)))
	case ast.MapKind:
		for _, entry := range e.AsMap().Entries() {
			w.chargeKey(entry.AsMapEntry().Key())
		}
	case ast.CallKind:
		switch args := e.AsCall().Args(); e.AsCall().FunctionName() {
		case operators.Index:
			w.truncateQuotients(args[1]) // list[size(list) / 2]
			w.chargeKey(args[1])
		case operators.Equals, operators.NotEquals:
			for i, x := range args { // type(x) == double
				if other := args[1-i]; isCall(x, overloads.TypeConvertType) && other.Kind() == ast.IdentKind && other.AsIdent() == overloads.TypeConvertDouble {
					x.SetKindCase(w.NewCall(x.ID(), fnType, x.AsCall().Args()...))
				}
			}
		default:
			if slices.Contains(takesInteger, e.AsCall().FunctionName()) {
				w.truncateQuotients(args...)
			}
		}
	}
}

// truncateQuotients makes the divisions in arithmetic expressions integer divisions, as in standard CEL.
func (w *rewriter) truncateQuotients(list ...ast.Expr) {
	for _, e := range list {
		if e.Kind() != ast.CallKind {
			continue
		}
		switch args := e.AsCall().Args(); e.AsCall().FunctionName() {
		case operators.Divide:
			w.truncateQuotients(args...)
			w.wrap(e, overloads.TypeConvertInt)
		case operators.Add, operators.Subtract, operators.Multiply, operators.Modulo, operators.Negate:
			w.truncateQuotients(args...)
		case operators.Conditional:
			w.truncateQuotients(args[1:]...)
		}
	}
}

// chargeKey makes a computed key pay for its hash.
func (w *rewriter) chargeKey(key ast.Expr) {
	if key.Kind() != ast.LiteralKind {
		w.wrap(key, overloads.TypeConvertDyn)
	}
}

func isCall(e ast.Expr, function string) bool {
	return e.Kind() == ast.CallKind && e.AsCall().FunctionName() == function
}

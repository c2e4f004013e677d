//go:build !quorate_slim

package expr

import (
	"errors"
	"fmt"
	"sync"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/cost"
	"cel.dev/cel-go/common/types"
)

// Env declares the variables available to expressions. It is built on first use, because that takes
// milliseconds.
type Env struct{ make func() (*cel.Env, error) }

// ForTask returns the Env of rules. Its only variable is task.
func ForTask() *Env {
	return newEnv(cel.Variable("task", cel.MapType(cel.StringType, cel.DynType)),
		cel.EnableErrorOnBadPresenceTest(true)) // has() on a string or a list is a violation, not false
}

// ForResult returns the Env of quality gates, with the variables input and result.
func ForResult() *Env {
	return newEnv(cel.Variable("input", cel.DynType), cel.Variable("result", cel.DynType))
}

func newEnv(options ...cel.EnvOption) *Env {
	return &Env{sync.OnceValues(func() (*cel.Env, error) {
		return cel.NewEnv(append(options, cel.ParserExpressionSizeLimit(MaxBytes))...)
	})}
}

// Program is a compiled expression.
type Program struct {
	env  *Env
	text string
	run  cel.Program
	uses []Use
}

// Text returns the expression's source.
func (p *Program) Text() string { return p.text }

// Compile compiles a boolean expression.
func (e *Env) Compile(text string) (*Program, error) {
	env, err := e.make()
	if err != nil {
		return nil, fmt.Errorf("cel: %w", err)
	}
	if len(text) > MaxBytes {
		return nil, fmt.Errorf("cel: the expression has %d bytes; the limit is %d", len(text), MaxBytes)
	}
	ast, issues := env.Compile(text)
	if issues.Err() != nil {
		return nil, fmt.Errorf("cel: %s", FirstLines(issues.Err().Error(), 4))
	}
	if t := ast.OutputType(); !t.IsExactType(cel.BoolType) && !t.IsExactType(cel.DynType) {
		return nil, fmt.Errorf("cel: the expression has type %s; want bool", t)
	}
	expected, err := env.EstimateCost(ast, sizes{})
	if err != nil {
		return nil, fmt.Errorf("cel: cost: %w", err)
	}
	if expected.Max > MaxCost {
		return nil, fmt.Errorf("cel: the expression may cost %d even on the smallest inputs, and the limit is %d; simplify or split it", expected.Max, MaxCost)
	}
	run, err := env.Program(ast, cel.CostLimit(MaxCost), cel.EvalOptions(cel.OptOptimize))
	if err != nil {
		return nil, fmt.Errorf("cel: %w", err)
	}
	return &Program{e, text, run, usesOf(ast.NativeRep().Expr())}, nil
}

// sizes is a cost estimator that assumes that every variable has one element or byte. The cost limit at run
// time catches larger inputs.
type sizes struct{}

func (sizes) EstimateSize(cost.AstNode) *cost.SizeEstimate {
	return &cost.SizeEstimate{Min: 0, Max: 1}
}

func (sizes) EstimateCallCost(string, string, *cost.AstNode, []cost.AstNode) *cost.CallEstimate {
	return nil
}

var errNotBool = errors.New("the result is not a boolean")

// Holds evaluates the expression. If the result is false, Holds also returns the reason. An evaluation error
// counts as false.
func (p *Program) Holds(variables map[string]any) (bool, string) {
	out, _, err := p.run.Eval(variables)
	if err != nil {
		return false, fmt.Sprintf("%s: %s", p.text, FirstLines(err.Error(), 1))
	}
	ok, isBool := out.Value().(bool)
	if !isBool {
		return false, fmt.Sprintf("%s: %v", p.text, errNotBool)
	}
	return ok, p.text + " is false"
}

// HoldsPartly evaluates the expression, treating the given fields of the variable task as unknown. The result
// known is false if the outcome depends on those fields or cannot be determined.
func (p *Program) HoldsPartly(variables map[string]any, unknown ...string) (ok, known bool) {
	var open []*cel.AttributePatternType
	for _, f := range unknown {
		open = append(open, cel.AttributePattern("task").QualString(f))
	}
	env, err := p.env.make()
	if err != nil {
		return false, false
	}
	ast, issues := env.Compile(p.text)
	if issues.Err() != nil {
		return false, false
	}
	run, err := env.Program(ast, cel.CostLimit(MaxCost), cel.EvalOptions(cel.OptPartialEval))
	if err != nil {
		return false, false
	}
	some, err := cel.PartialVars(variables, open...)
	if err != nil {
		return false, false
	}
	out, _, err := run.Eval(some)
	if err != nil {
		return false, true // an error counts as false, as in Holds
	}
	if types.IsUnknown(out) {
		return false, false
	}
	ok, _ = out.Value().(bool)
	return ok, true
}

//go:build !quorate_slim

package expr

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	_ "time/tzdata" // CEL calls time.LoadLocation, even in an empty container

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/functions"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/ext"
	"cel.dev/cel-go/interpreter"
)

// Env declares the variables available to expressions. It is built on first use, because that takes
// milliseconds.
type Env struct{ make func() (*environment, error) }

type environment struct {
	*cel.Env
	builtins map[string]*functions.Overload // by function name
}

// ForTask returns the Env of rules. Its only variable is task.
func ForTask() *Env {
	return newEnv(cel.Variable("task", cel.MapType(cel.StringType, cel.DynType)),
		cel.EnableErrorOnBadPresenceTest(true)) // has() on a string or a list is a violation, not false
}

// ForResult returns the Env of quality gates, with the variables input and result, and any further ones.
func ForResult(more ...string) *Env {
	var variables []cel.EnvOption
	for _, name := range append([]string{"input", "result"}, more...) {
		variables = append(variables, cel.Variable(name, cel.DynType))
	}
	return newEnv(variables...)
}

func newEnv(options ...cel.EnvOption) *Env {
	return &Env{sync.OnceValues(func() (*environment, error) {
		env, err := cel.NewEnv(slices.Concat(options, numberDeclarations, []cel.EnvOption{cel.ParserExpressionSizeLimit(MaxBytes),
			cel.CustomTypeAdapter(adapter{}), ext.Strings(ext.StringsValidateFormatCalls(false))})...)
		if err != nil {
			return nil, err
		}
		e := &environment{env, map[string]*functions.Overload{}}
		for name, f := range env.Functions() {
			bindings, err := f.Bindings()
			if err != nil {
				return nil, err
			}
			if i := slices.IndexFunc(bindings, func(o *functions.Overload) bool { return o.Operator == name }); i >= 0 {
				e.builtins[name] = bindings[i]
			}
		}
		return e, nil
	})}
}

// Program is a compiled expression. It is safe for concurrent use.
type Program struct {
	text    string
	run     cel.Program
	partial func() (cel.Program, error)
	uses    []Use
}

// Text returns the expression's source.
func (p *Program) Text() string { return p.text }

// Compile compiles a boolean expression.
func (e *Env) Compile(text string) (*Program, error) {
	env, err := e.make()
	if err == nil {
		err = env.check(text)
	}
	if err != nil {
		return nil, fmt.Errorf("cel: %w", err)
	}
	ast, _ := env.Parse(text) // check has parsed it too, and changed its copy
	p := &Program{text: text, uses: usesOf(ast.NativeRep().Expr())}
	rewrite(ast, forRunning)
	plan := func(mode cel.EvalOption) (cel.Program, error) {
		return env.Program(ast, cel.CustomDecoratorV2(env.decorate), cel.CostTracking(amounts{}), cel.CostLimit(MaxCost), cel.EvalOptions(mode))
	}
	if p.run, err = plan(cel.OptOptimize); err != nil {
		return nil, fmt.Errorf("cel: %w", err)
	}
	p.partial = sync.OnceValues(func() (cel.Program, error) { return plan(cel.OptPartialEval) })
	return p, nil
}

// check checks an expression's size, syntax, types and least cost.
func (e *environment) check(text string) error {
	if len(text) > MaxBytes {
		return fmt.Errorf("the expression has %d bytes; the limit is %d", len(text), MaxBytes)
	}
	ast, issues := e.Parse(text)
	if issues.Err() == nil {
		rewrite(ast, forChecking)
		ast, issues = e.Check(ast)
	}
	if issues.Err() != nil {
		first, rest, _ := strings.Cut(FirstLines(issues.Err().Error(), 4), "\n")
		if call, args, found := strings.Cut(first, " applied to "); found {
			first = call + " applied to " + strings.ReplaceAll(args, "double", "number")
		}
		return errors.New(strings.TrimSpace(first + "\n" + rest))
	}
	if t := ast.OutputType(); !t.IsExactType(cel.BoolType) && !t.IsExactType(cel.DynType) {
		return fmt.Errorf("the expression has type %s; want bool", strings.ReplaceAll(t.String(), "double", "number"))
	}
	expected, err := e.EstimateCost(ast, smallest{})
	if err == nil && expected.Max > MaxCost && expected.Max < unbounded {
		err = fmt.Errorf("the expression may cost %d even on the smallest inputs, and the limit is %d; simplify or split it", expected.Max, MaxCost)
	}
	return err
}

// unbounded is the least estimate that means that CEL knows no size for a function's result.
const unbounded = 1 << 62

// activation returns the variables of one evaluation.
func activation(variables map[string]any) map[string]any {
	all := map[string]any{patternsVariable: patterns{}}
	maps.Copy(all, variables)
	return all
}

// Holds evaluates the expression. If the result is false, Holds also returns the reason. An evaluation error
// counts as false. Values must have the types that [Decode] returns.
func (p *Program) Holds(variables map[string]any) (bool, string) {
	out, _, err := p.run.Eval(activation(variables))
	if _, aborted := errors.AsType[interpreter.EvalCancelledError](err); aborted {
		return false, fmt.Sprintf("%s: the evaluation exceeds the cost limit of %d operations", p.text, MaxCost)
	} else if err != nil {
		return false, fmt.Sprintf("%s: %.500s", p.text, FirstLines(err.Error(), 1))
	}
	ok, isBool := out.(types.Bool)
	if !isBool {
		return false, p.text + ": the result is not a boolean"
	}
	return bool(ok), p.text + " is false"
}

// HoldsPartly evaluates the expression, treating the given fields of the variable task as unknown. The result
// known is false if the outcome depends on those fields or cannot be determined.
func (p *Program) HoldsPartly(variables map[string]any, unknown ...string) (ok, known bool) {
	var open []*cel.AttributePatternType
	for _, f := range unknown {
		open = append(open, cel.AttributePattern("task").QualString(f))
	}
	run, err := p.partial()
	if err != nil {
		return false, false
	}
	some, err := cel.PartialVars(activation(variables), open...)
	if err != nil {
		return false, false
	}
	out, _, err := run.Eval(some)
	if err != nil {
		return false, true // an error counts as false, as in Holds
	}
	return out == types.True, !types.IsUnknown(out)
}

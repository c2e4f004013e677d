//go:build !quorate_slim

package expr

import (
	"slices"
	"strings"

	"cel.dev/cel-go/common/functions"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/interpreter"

	"github.com/quorate/quorate/node/internal/policy/regex"
)

// call replaces CEL's own evaluation of a function call. It charges for the call first, and applies this
// package's arithmetic and regular expressions.
type call struct {
	id       int64
	function string
	args     []interpreter.InterpretableV2
	builtin  *functions.Overload // nil if CEL has no binding for the function
	pattern  *regex.Regexp       // of matches, if it is a literal
}

// decorate replaces the literals and calls of a program that is being planned.
func (e *environment) decorate(node interpreter.InterpretableV2) (_ interpreter.InterpretableV2, err error) {
	switch node := node.(type) {
	case interpreter.InterpretableConst:
		return interpreter.NewConstValue(node.ID(), canonical(node.Value())), nil
	case interpreter.InterpretableCall:
		c := &call{id: node.ID(), function: node.Function(), args: node.Args(), builtin: e.builtins[node.Function()]}
		if c.function == operators.NotStrictlyFalse { // it accepts errors
			break
		}
		if literal, ok := c.args[len(c.args)-1].(interpreter.InterpretableConst); ok && c.function == overloads.Matches {
			text, _ := literal.Value().(types.String) // the type checker has accepted it
			c.pattern, err = regex.Compile(string(text))
		}
		return c, err
	}
	return node, nil
}

// ID implements interpreter.Interpretable.
func (c *call) ID() int64 { return c.id }

// Eval implements interpreter.Interpretable.
func (c *call) Eval(vars interpreter.Activation) ref.Val {
	return interpreter.EvalActivation(vars, c.Exec)
}

// Exec implements interpreter.InterpretableV2.
func (c *call) Exec(frame *interpreter.ExecutionFrame) ref.Val {
	args := make([]ref.Val, len(c.args))
	for i, arg := range c.args {
		args[i] = arg.Exec(frame)
		if types.IsUnknownOrError(args[i]) {
			charge(frame, errorCost)
			return args[i]
		}
	}
	charge(frame, costOf(c.function, args, remaining(frame)))
	if !slices.ContainsFunc(args, func(v ref.Val) bool { return !isNumber(v) }) {
		if v := numeric(c.function, args); v != nil {
			return v
		}
	}
	switch c.function {
	case fnLoop:
		return args[0]
	case fnType:
		if isNumber(args[0]) {
			return types.DoubleType
		}
		return args[0].ConvertToType(types.TypeType)
	case operators.Equals:
		return types.Equal(args[0], args[1])
	case operators.NotEquals:
		return types.Bool(types.Equal(args[0], args[1]) != types.True)
	case overloads.Matches:
		return c.matches(frame, args)
	}
	v := c.callBuiltin(args)
	if err, failed := v.(*types.Err); failed && strings.HasPrefix(err.Error(), "no such overload") {
		return c.wrongTypes(args)
	}
	if f, is := v.(types.Double); is && ratOf(f) == nil { // every comparison with NaN is false, so its negation would pass
		return types.NewErr("the number is not finite")
	}
	return canonical(v)
}

func (c *call) callBuiltin(args []ref.Val) ref.Val {
	switch f := c.builtin; {
	case f == nil || f.OperandTrait != 0 && !args[0].Type().HasTrait(f.OperandTrait):
	case len(args) == 1 && f.Unary != nil:
		return f.Unary(args[0])
	case len(args) == 2 && f.Binary != nil:
		return f.Binary(args[0], args[1])
	case f.Function != nil:
		return f.Function(args...)
	}
	return c.wrongTypes(args)
}

// wrongTypes returns an error that names the arguments' types.
func (c *call) wrongTypes(args []ref.Val) ref.Val {
	name := c.function
	if symbol, ok := operators.FindReverse(name); ok {
		name = symbol
	}
	names := make([]string, len(args))
	for i, v := range args {
		if names[i] = v.Type().TypeName(); isNumber(v) {
			names[i] = "number"
		}
	}
	return types.NewErr("no such overload: %s cannot be applied to %v", name, names)
}

// patternsVariable holds the patterns that one evaluation has compiled from its data.
const patternsVariable = "@patterns"

type patterns map[types.String]*regex.Regexp

func (c *call) matches(frame *interpreter.ExecutionFrame, args []ref.Val) ref.Val {
	text, ok := args[0].(types.String)
	source, isText := args[1].(types.String)
	if !ok || !isText {
		return c.wrongTypes(args)
	}
	re := c.pattern
	if re == nil {
		v, _ := frame.ResolveName(patternsVariable)
		compiled := v.(patterns)
		if re = compiled[source]; re == nil {
			charge(frame, len(source)*patternByteCost)
			var err error
			if re, err = regex.Compile(string(source)); err != nil {
				return types.WrapErr(err)
			}
			charge(frame, re.Size())
			compiled[source] = re
		}
	}
	matched, steps := re.Match(string(text), (remaining(frame)+1)*stepsPerUnit)
	charge(frame, steps/stepsPerUnit) // ends the evaluation if the search was abandoned
	return types.Bool(matched)
}

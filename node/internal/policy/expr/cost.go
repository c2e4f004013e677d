//go:build !quorate_slim

package expr

import (
	"strings"

	"cel.dev/cel-go/common/cost"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"cel.dev/cel-go/interpreter"
)

// Prices, in units of about 100 ns.
const (
	bytesPerUnit     = 16  // of a string that is decoded or copied
	fastBytesPerUnit = 128 // of a string that is compared, searched or hashed
	stepsPerUnit     = 16  // of a regular expression
	patternByteCost  = 100 // for compiling a pattern that comes from the data
	fractionCost     = 20  // for arithmetic other than on small integers
	timeZoneCost     = 300
	errorCost        = 4
)

// amounts passes the cost of a charge to CEL's cost tracker, which has no method to add one directly.
type amounts struct{}

const fnCharge = "@charge"

func (amounts) Function() string   { return fnCharge }
func (amounts) OverloadID() string { return "" }

func (amounts) CallCost(function, _ string, _ []ref.Val, amount ref.Val) *uint64 {
	if function != fnCharge {
		return nil
	}
	return new(uint64(amount.(types.Int)))
}

// charge adds to the evaluation's cost, and aborts the evaluation if that exceeds MaxCost.
func charge(frame *interpreter.ExecutionFrame, units int) {
	frame.CostTracker().EvalZeroArity(frame, 0, amounts{}, types.Int(units))
}

func remaining(frame *interpreter.ExecutionFrame) int {
	return MaxCost - int(frame.CostTracker().ActualCost())
}

// costOf returns the cost of a call. It stops counting above limit.
func costOf(function string, args []ref.Val, limit int) int {
	first, last := args[0], args[len(args)-1]
	if function == fnLoop {
		return int(last.(types.Int))
	}
	if isNumber(first) && isNumber(last) {
		return numberCost(function, args)
	}
	switch function {
	case operators.Equals, operators.NotEquals:
		if first.Type() != last.Type() || elements(first) != elements(last) {
			return 1
		}
		return deepCost(first, fastBytesPerUnit, limit)
	case operators.In:
		n := deepCost(first, fastBytesPerUnit, limit)
		if _, isList := last.(traits.Lister); isList {
			n += deepCost(last, fastBytesPerUnit, limit)
		}
		return n
	case operators.Add:
		return 1 + (length(first)+length(last))/bytesPerUnit + elements(last)
	case overloads.StartsWith, overloads.EndsWith, overloads.Matches:
		return 1 + length(last)/fastBytesPerUnit
	case overloads.Size, overloads.Contains, overloads.TypeConvertDyn, overloads.TypeConvertType, fnType:
		return 1 + length(first)/fastBytesPerUnit
	}
	n := 1 + growth(function, args, limit)
	for _, v := range args {
		n += length(v) / bytesPerUnit
	}
	return n
}

// growth returns the part of a call's cost that is not proportional to its string arguments.
func growth(function string, args []ref.Val, limit int) int {
	product := func(a, b, per int) int { return int(min(int64(a)*int64(b)/int64(per), int64(limit)+1)) }
	first, last := args[0], args[len(args)-1]
	switch {
	case function == "join":
		return deepCost(first, bytesPerUnit, limit) + product(elements(first), length(last), bytesPerUnit)
	case function == "format":
		return length(first) + deepCost(last, bytesPerUnit, limit/fractionCost)*fractionCost
	case len(args) < 2:
	case function == "indexOf" || function == "lastIndexOf":
		return product(length(first), length(args[1]), fastBytesPerUnit)
	case function == "split":
		return strings.Count(textOf(first), textOf(args[1]))
	case function == "replace":
		return product(strings.Count(textOf(first), textOf(args[1])), length(args[2])+bytesPerUnit/4, bytesPerUnit)
	case strings.HasPrefix(function, "get"):
		return timeZoneCost
	}
	return 0
}

func numberCost(function string, args []ref.Val) int {
	words := 0
	for _, v := range args {
		if r, ok := v.(rational); ok {
			words += 1 + (r.Num().BitLen()+r.Denom().BitLen())/64
		}
	}
	switch function {
	case operators.Equals, operators.NotEquals, operators.Less, operators.LessEquals, operators.Greater, operators.GreaterEquals:
		if words == 0 {
			return 1
		}
	case overloads.TypeConvertDyn, overloads.TypeConvertDouble, overloads.TypeConvertType, fnType:
		return 1 + words
	}
	if smallIntegers(function, args) != nil {
		return 1
	}
	return fractionCost + words*(4+words/8)
}

// deepCost returns the cost of visiting all of a value. It stops counting above limit, because a value that
// repeats its parts can be exponentially larger than the expression that built it.
func deepCost(v ref.Val, bytesPer, limit int) int {
	n := 1 + length(v)/bytesPer
	if _, ok := v.(rational); ok {
		return numberCost("", []ref.Val{v})
	}
	if all, ok := v.(traits.Iterable); ok {
		object, _ := v.(traits.Mapper)
		for it := all.Iterator(); n <= limit && it.HasNext() == types.True; {
			x := it.Next()
			if n += deepCost(x, bytesPer, limit-n); object != nil {
				n += 2 + deepCost(object.Get(x), bytesPer, limit-n)
			}
		}
	}
	return n
}

func textOf(v ref.Val) string {
	s, _ := v.(types.String)
	return string(s)
}

// length returns the bytes of a string or a byte string, and 0 for other values.
func length(v ref.Val) int {
	b, _ := v.(types.Bytes)
	return len(textOf(v)) + len(b)
}

// elements returns the size of a list or a map, and 0 for other values.
func elements(v ref.Val) int {
	if _, ok := v.(traits.Iterable); !ok {
		return 0
	}
	return int(v.(traits.Sizer).Size().(types.Int))
}

// smallest is a cost estimator that assumes that every variable has one element or byte. The cost limit at run
// time catches larger inputs.
type smallest struct{}

func (smallest) EstimateSize(cost.AstNode) *cost.SizeEstimate {
	return &cost.SizeEstimate{Min: 0, Max: 1}
}

func (smallest) EstimateCallCost(string, string, *cost.AstNode, []cost.AstNode) *cost.CallEstimate {
	return &cost.CallEstimate{CostEstimate: cost.Estimate{Min: 1, Max: 1}}
}

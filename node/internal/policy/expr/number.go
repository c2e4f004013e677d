//go:build !quorate_slim

package expr

import (
	"encoding/json"
	"errors"
	"math"
	"math/big"
	"reflect"

	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
)

// Each number has exactly one representation during an evaluation, so CEL's own equality is right for lists
// and maps too:
//   - types.Int, if it is whole and fits;
//   - types.Double, if it is a fraction and the shortest decimal form of a float64, which then stands for that decimal;
//   - otherwise rational.
type rational struct{ *big.Rat }

func (r rational) ConvertToNative(reflect.Type) (any, error) {
	return nil, errors.New("the number has no native type")
}

func (r rational) ConvertToType(t ref.Type) ref.Val { return r.rounded().ConvertToType(t) }
func (r rational) Type() ref.Type                   { return types.DoubleType }
func (r rational) Value() any                       { return float64(r.rounded()) }

func (r rational) Equal(other ref.Val) ref.Val {
	o, ok := other.(rational)
	return types.Bool(ok && r.Cmp(o.Rat) == 0)
}

func (r rational) rounded() types.Double {
	f, _ := r.Float64()
	return types.Double(f)
}

func fromRat(r *big.Rat) ref.Val {
	if r.IsInt() {
		if r.Num().IsInt64() {
			return types.Int(r.Num().Int64())
		}
	} else if f := (rational{r}).rounded(); !math.IsInf(float64(f), 0) && ratOf(f).Cmp(r) == 0 {
		return f
	}
	return rational{r}
}

// ratOf returns the value of a number, or nil if v is none.
func ratOf(v ref.Val) *big.Rat {
	switch v := v.(type) {
	case rational:
		return v.Rat
	case types.Int:
		return big.NewRat(int64(v), 1)
	case types.Double:
		return Rat(float64(v))
	}
	return nil
}

// canonical returns the representation of a number. It returns any other value unchanged.
func canonical(v ref.Val) ref.Val {
	switch v := v.(type) {
	case types.Uint:
		return fromRat(Rat(uint64(v)))
	case types.Double:
		switch f := float64(v); {
		case f != math.Trunc(f) || math.IsInf(f, 0):
		case math.Abs(f) < 1<<53:
			return types.Int(f)
		default:
			return fromRat(Rat(f))
		}
	}
	return v
}

func isNumber(v ref.Val) bool {
	switch v.(type) {
	case types.Int, types.Double, rational:
		return true
	}
	return false
}

// adapter converts the values of variables as an expression reads them.
type adapter struct{}

func (a adapter) NativeToValue(v any) ref.Val {
	switch v := v.(type) {
	case map[string]any:
		return types.NewStringInterfaceMap(a, v)
	case []any:
		return types.NewDynamicList(a, v)
	case json.Number:
		return fromRat(Rat(v))
	}
	return canonical(types.DefaultTypeAdapter.NativeToValue(v))
}

// numeric applies a function whose arguments are all numbers. It returns nil if CEL's own implementation is right.
func numeric(function string, args []ref.Val) ref.Val {
	if v := smallIntegers(function, args); v != nil {
		return v
	}
	_, bigA := args[0].(rational)
	_, bigB := args[len(args)-1].(rational)
	switch function {
	case overloads.TypeConvertDouble:
		return args[0]
	case operators.Less, operators.LessEquals, operators.Greater, operators.GreaterEquals, overloads.TypeConvertString:
		if !bigA && !bigB {
			return nil
		}
	case operators.Add, operators.Subtract, operators.Multiply, operators.Divide, operators.Modulo, operators.Negate,
		overloads.TypeConvertInt, overloads.TypeConvertUint:
	default:
		return nil
	}
	a, b := ratOf(args[0]), ratOf(args[len(args)-1])
	if a == nil || b == nil {
		return types.NewErr("the number is not finite")
	}
	return exact(function, a, b)
}

// smallIntegers returns the result of an operation that cannot overflow or leave a fraction, or nil.
func smallIntegers(function string, args []ref.Val) ref.Val {
	a, okA := args[0].(types.Int)
	b, okB := args[len(args)-1].(types.Int)
	const limit = 1 << 31
	switch {
	case !okA || !okB || max(a, b) > limit || min(a, b) < -limit:
	case function == operators.Add:
		return a + b
	case function == operators.Subtract:
		return a - b
	case function == operators.Multiply:
		return a * b
	case function == operators.Modulo && b != 0:
		return a % b
	}
	return nil
}

// exact applies a function to a, and to b if it has two arguments.
func exact(function string, a, b *big.Rat) ref.Val {
	r := new(big.Rat)
	switch function {
	case operators.Less:
		return types.Bool(a.Cmp(b) < 0)
	case operators.LessEquals:
		return types.Bool(a.Cmp(b) <= 0)
	case operators.Greater:
		return types.Bool(a.Cmp(b) > 0)
	case operators.GreaterEquals:
		return types.Bool(a.Cmp(b) >= 0)
	case operators.Add:
		r.Add(a, b)
	case operators.Subtract:
		r.Sub(a, b)
	case operators.Multiply:
		r.Mul(a, b)
	case operators.Negate:
		r.Neg(a)
	case operators.Divide, operators.Modulo:
		if b.Sign() == 0 {
			return types.NewErr("division by zero")
		}
		if r.Quo(a, b); function == operators.Modulo {
			r.Sub(a, r.Mul(truncate(r), b))
		}
	case overloads.TypeConvertString:
		if a.IsInt() {
			return types.String(a.RatString())
		}
		return rational{a}.ConvertToType(types.StringType)
	default: // int and uint
		if r = truncate(a); function == overloads.TypeConvertUint && r.Sign() < 0 {
			return types.NewErr("uint of a negative number")
		}
	}
	return fromRat(r)
}

// truncate rounds towards zero.
func truncate(r *big.Rat) *big.Rat { return new(big.Rat).SetInt(new(big.Int).Quo(r.Num(), r.Denom())) }

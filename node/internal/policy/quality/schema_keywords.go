//go:build !quorate_slim

package quality

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"math/big"
	"slices"
	"strconv"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"

	"github.com/quorate/quorate/node/internal/policy/expr"
)

// keywords is a validator extension for the keywords that compare values. The library parses both numbers again
// for each comparison, and searches an enum linearly.
type keywords struct {
	of       *schema
	branches int
	types    []string // only if they include integer
	sets     []valueSet
	bounds   []bound
	unique   bool
}

// valueSet holds the values of an enum or a const.
type valueSet struct {
	keys  map[string]bool
	error func(got any) jsonschema.ErrorKind
}

// bound is a minimum or a maximum.
type bound struct {
	exact  *big.Rat
	near   float64
	isNear bool // near's shortest decimal form is exact
	holds  func(order int) bool
	error  func(got *big.Rat) jsonschema.ErrorKind
}

// takeKeywords moves a compiled subschema's comparing keywords into an extension.
func (s *schema) takeKeywords(sub *jsonschema.Schema) {
	if sub.Ref != nil && sub.DraftVersion < 2019 { // the validator stops at the reference
		return
	}
	k := &keywords{of: s, branches: branchesOf(sub) + len(sub.Required)/levelsPerUnit, unique: sub.UniqueItems}
	if sub.Types != nil && slices.Contains(sub.Types.ToStrings(), "integer") {
		k.types, sub.Types = sub.Types.ToStrings(), nil
	}
	if e := sub.Enum; e != nil {
		k.addSet(e.Values, func(got any) jsonschema.ErrorKind { return &kind.Enum{Got: got, Want: e.Values} })
	}
	if c := sub.Const; c != nil {
		k.addSet([]any{*c}, func(got any) jsonschema.ErrorKind { return &kind.Const{Got: got, Want: *c} })
	}
	least, most, above, below := sub.Minimum, sub.Maximum, sub.ExclusiveMinimum, sub.ExclusiveMaximum
	k.addBound(least, func(o int) bool { return o >= 0 }, func(got *big.Rat) jsonschema.ErrorKind { return &kind.Minimum{Got: got, Want: least} })
	k.addBound(most, func(o int) bool { return o <= 0 }, func(got *big.Rat) jsonschema.ErrorKind { return &kind.Maximum{Got: got, Want: most} })
	k.addBound(above, func(o int) bool { return o > 0 }, func(got *big.Rat) jsonschema.ErrorKind { return &kind.ExclusiveMinimum{Got: got, Want: above} })
	k.addBound(below, func(o int) bool { return o < 0 }, func(got *big.Rat) jsonschema.ErrorKind { return &kind.ExclusiveMaximum{Got: got, Want: below} })
	sub.Enum, sub.Const, sub.UniqueItems = nil, nil, false
	sub.Minimum, sub.Maximum, sub.ExclusiveMinimum, sub.ExclusiveMaximum = nil, nil, nil, nil
	sub.Extensions = append(sub.Extensions, k)
}

func (k *keywords) addSet(values []any, err func(any) jsonschema.ErrorKind) {
	set := valueSet{map[string]bool{}, err}
	for _, v := range values {
		set.keys[string(appendKey(nil, v, new(int)))] = true
	}
	k.sets = append(k.sets, set)
}

func (k *keywords) addBound(exact *big.Rat, holds func(int) bool, err func(*big.Rat) jsonschema.ErrorKind) {
	if exact != nil {
		near, _ := exact.Float64()
		k.bounds = append(k.bounds, bound{exact, near, !math.IsInf(near, 0) && expr.Rat(near).Cmp(exact) == 0, holds, err})
	}
}

// Validate implements jsonschema.SchemaExt. It also counts the errors that the subschema's children may have produced.
func (k *keywords) Validate(c *jsonschema.ValidatorContext, v any) {
	k.of.errors += (k.branches + size(v)) * (1 + len(c.ValueLocation())/levelsPerUnit)
	k.of.charge(0)
	typ := typeOf(v)
	if k.types != nil && !slices.Contains(k.types, typ) && !isWhole(v) {
		k.fail(c, &kind.Type{Got: typ, Want: k.types})
		return
	}
	for _, set := range k.sets {
		if !set.keys[string(k.key(v))] {
			k.fail(c, set.error(v))
		}
	}
	for i := 0; i < len(k.bounds) && typ == "number"; i++ {
		if b := &k.bounds[i]; !b.holds(k.compare(v, b)) {
			k.of.charge(ratTicks)
			k.fail(c, b.error(expr.Rat(v)))
		}
	}
	if list, _ := v.([]any); k.unique {
		first := make(map[string]int, len(list))
		for i, item := range list {
			key := string(k.key(item))
			if j, seen := first[key]; seen {
				k.fail(c, &kind.UniqueItems{Duplicates: [2]int{j, i}})
				break
			}
			first[key] = i
		}
	}
}

func (k *keywords) fail(c *jsonschema.ValidatorContext, e jsonschema.ErrorKind) {
	k.of.charge(ticksPerStep)
	c.AddError(e)
}

func (k *keywords) compare(v any, b *bound) int {
	if f, ok := v.(float64); ok && b.isNear {
		return cmp.Compare(f, b.near)
	}
	k.of.charge(ratTicks)
	return expr.Rat(v).Cmp(b.exact)
}

// key returns the key of v, which is valid until the next call.
func (k *keywords) key(v any) []byte {
	ticks := 0
	k.of.key = appendKey(k.of.key[:0], v, &ticks)
	k.of.charge(ticks + len(k.of.key)/8)
	return k.of.key
}

// appendKey appends an encoding that two JSON values share only if they are equal, and adds its price to ticks.
func appendKey(dst []byte, v any, ticks *int) []byte {
	*ticks += childTicks
	switch v := v.(type) {
	case bool:
		return strconv.AppendBool(dst, v)
	case float64:
		if v == 0 {
			v = 0 // not -0
		}
		return append(strconv.AppendFloat(dst, v, 'b', -1, 64), ';')
	case json.Number:
		if n, err := expr.Number(v); err == nil && n != any(v) { // from the schema
			return appendKey(dst, n, ticks)
		}
		*ticks += scalarTicks(v, false)
		return append(append(append(dst, '#'), expr.Rat(v).String()...), ';')
	case string:
		return append(append(strconv.AppendInt(append(dst, '"'), int64(len(v)), 10), ':'), v...)
	case []any:
		dst = append(dst, '[')
		for _, x := range v {
			dst = appendKey(dst, x, ticks)
		}
		return append(dst, ']')
	case map[string]any:
		dst = append(dst, '{')
		*ticks += ticksPerStep * (1 + len(v))
		for _, name := range slices.Sorted(maps.Keys(v)) {
			dst = appendKey(appendKey(dst, name, ticks), v[name], ticks)
		}
		return append(dst, '}')
	}
	return append(dst, "null"...)
}

func typeOf(v any) string {
	switch v.(type) {
	case nil:
		return "null"
	case bool:
		return "boolean"
	case string:
		return "string"
	case []any:
		return "array"
	case map[string]any:
		return "object"
	}
	return "number"
}

func isWhole(v any) bool {
	if f, ok := v.(float64); ok {
		return f == math.Trunc(f)
	}
	r := expr.Rat(v)
	return r != nil && r.IsInt()
}

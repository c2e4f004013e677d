package compliance

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/internal/policy/expr"
	"github.com/quorate/quorate/node/internal/slim"
)

// roots lists the names that a field path may start with.
var roots = []string{"action", "agent_id", "approvers", "context", "data_classification", "description", "fleet_id",
	"guarantee", "input", "regulation_refs", "reversible", "session_id", "target", "verb"}

func knownField(path string) bool {
	root, rest, nested := strings.Cut(path, ".")
	if !slices.Contains(roots, root) || len(path) > 256 {
		return false
	}
	return !nested || (root == "input" || root == "context") && !slices.Contains(strings.Split(rest, "."), "")
}

// prepare checks a validation and compiles its expression.
func (v *Validation) prepare() error {
	paths := slices.Concat(v.paths, v.reads)
	if len(paths) == 0 && v.Field != "" {
		paths = []string{v.Field}
	}
	for _, path := range paths {
		v.locations = append(v.locations, strings.Split(path, "."))
	}
	if v.test != nil {
		return nil
	}
	operators := 0
	for _, given := range []bool{v.Equals != nil, v.Exists != nil, v.In != nil, v.NotIn != nil, v.GreaterThan != nil, v.LessThan != nil} {
		if given {
			operators++
		}
	}
	if v.Expression != "" {
		if v.Field != "" || v.Type != "" || operators > 0 {
			return errors.New("cel cannot be combined with a field or another operator")
		}
		var err error
		if v.program, err = expressions.Compile(v.Expression); errors.Is(err, slim.ErrOmitted) {
			v.omitted = err
			return nil
		}
		for u := range v.uses {
			v.locations = append(v.locations, u.Path)
		}
		return err
	}
	if v.Type != "" && operators == 0 {
		v.Exists, operators = new(true), 1
	}
	switch {
	case v.Type != "" && !slices.Contains(types, v.Type):
		return fmt.Errorf("field %q has type %q: want one of %s", v.Field, v.Type, strings.Join(types, ", "))
	case v.Type != "" && v.Exists != nil && !*v.Exists:
		return fmt.Errorf("field %q has a type, which requires the field, and exists: false; remove one of them", v.Field)
	case operators != 1:
		return fmt.Errorf("field %q has %d operators: want exactly one of equals, exists, in, not_in, greater_than, less_than, or cel", v.Field, operators)
	case v.paths == nil && !knownField(v.Field):
		return fmt.Errorf("field %q must begin with one of: %s", v.Field, strings.Join(roots, ", "))
	case len(v.In) > MaxValues || len(v.NotIn) > MaxValues:
		return fmt.Errorf("field %q lists more than %d values", v.Field, MaxValues)
	}
	for _, bound := range []*any{&v.GreaterThan, &v.LessThan} {
		if _, ok := number(*bound); !ok && *bound != nil {
			f, err := strconv.ParseFloat(fmt.Sprint(*bound), 64) // YAML reads 1e6 as a string
			if err != nil {
				return fmt.Errorf("field %q has the bound %v: want a number", v.Field, *bound)
			}
			*bound = f
		}
	}
	for _, x := range v.operandsFor(v.Type) {
		switch x.(type) {
		case nil, string, bool, int, int64, uint64, float64, json.Number:
		default:
			return fmt.Errorf("field %q is compared with %T: want a string, number or boolean", v.Field, x)
		}
		if v.Type != "" && typeOf(x) != v.Type {
			return fmt.Errorf("field %q has type %s, but is compared with %v", v.Field, v.Type, x)
		}
	}
	return nil
}

// operands returns the values that the field is compared with.
func (v *Validation) operands() []any {
	switch {
	case v.Equals != nil:
		return []any{v.Equals}
	case v.In != nil:
		return v.In
	case v.GreaterThan != nil:
		return []any{v.GreaterThan}
	case v.LessThan != nil:
		return []any{v.LessThan}
	}
	return v.NotIn
}

// operandsFor returns the operands for a value of the given type. An integer beyond 64 bits also equals its digits
// as a string, which stored packs rely on.
func (v *Validation) operandsFor(kind string) []any {
	list := v.operands()
	if kind != "string" || v.GreaterThan != nil || v.LessThan != nil {
		return list
	}
	var texts []any
	for i, x := range list {
		if n, ok := x.(json.Number); ok && !strings.Contains(string(n), ".") {
			if texts == nil {
				texts = slices.Clone(list)
			}
			texts[i] = string(n)
			list = texts
		}
	}
	return list
}

// allowsAbsence reports whether a task without the field passes.
func (v *Validation) allowsAbsence() bool {
	return v.Type == "" && (v.NotIn != nil || v.Exists != nil && !*v.Exists)
}

// holds evaluates the validation. If a field has several locations, the value in each of them must pass.
func (v *Validation) holds(task map[string]any) finding {
	if v.program != nil {
		return v.evaluate(task)
	}
	if v.test != nil {
		return v.test(task)
	}
	found, absent := false, passed
	for _, path := range v.locations {
		f := v.known.read(task, path)
		switch {
		case !f.ok:
			return f.finding
		case f.value != nil:
			if x := v.compare(f.value, path); !x.ok || path[0] == "recorded" {
				return x
			}
			found = true
		case absent.ok && v.allowsAbsence():
			absent = v.checkAbsence(f, path)
		}
	}
	switch {
	case found:
		return passed
	case v.allowsAbsence():
		return absent
	}
	return finding{why: v.Field + " is missing"}
}

// checkAbsence rejects a task in which the absent field may be hidden in a list or a string, or in which a forbidden
// value has another key.
func (v *Validation) checkAbsence(f field, path []string) finding {
	at := strings.Join(path[:f.depth], ".")
	switch parent := f.parent.(type) {
	case []any, string:
		return malformed("%s is %s; want an object", at, withArticle(typeOf(parent)))
	case map[string]any:
		for key, value := range parent {
			if _, isText := value.(string); !isText || v.known[key] || isEmpty(value) {
				continue
			}
			if _, forbidden := respell(v.operandsFor("string"), value, normalize); forbidden {
				return malformed("%s is missing, but another field of %s has a value that it must not have; set %[1]s, or correct its name in the rule", v.Field, at)
			}
		}
	}
	return passed
}

// compare applies the operator to a value that is present.
func (v *Validation) compare(value any, path []string) finding {
	operands := v.operandsFor(typeOf(value))
	if v.Type != "" && typeOf(value) != v.Type {
		return malformed("%s is %s; want %s", v.Field, withArticle(typeOf(value)), withArticle(v.Type))
	}
	if f := checkType(v.Field, value, operands); !f.ok {
		return f
	}
	if (v.Type != "" || v.Exists != nil && *v.Exists) && isEmpty(value) {
		return malformed("%s is empty", v.Field)
	}
	var ok bool
	canonical := comparisonOf(path[len(path)-1])
	switch {
	case v.Exists != nil:
		ok = *v.Exists
	case v.GreaterThan != nil:
		ok = less(v.GreaterThan, value)
	case v.LessThan != nil:
		ok = less(value, v.LessThan)
	case v.NotIn != nil:
		if canonical == nil { // a forbidden value is forbidden in every spelling
			canonical = normalize
		}
		if _, forbidden := respell(operands, value, canonical); forbidden {
			return finding{why: v.Field + " has a forbidden value"}
		}
		ok = true
	default:
		_, ok = respell(operands, value, canonical)
	}
	if ok {
		return passed
	}
	return finding{why: v.Field + " is " + brief(value)}
}

// lookup resolves a dot-separated path. JSON null counts as missing.
func lookup(task map[string]any, path string) (any, bool) {
	var at any = task
	for name := range strings.SplitSeq(path, ".") {
		m, ok := at.(map[string]any)
		if !ok {
			return nil, false
		}
		if at, ok = m[name]; !ok {
			return nil, false
		}
	}
	return at, at != nil
}

func contains(list []any, value any, found bool) bool {
	return found && slices.ContainsFunc(list, func(x any) bool { return equal(x, value) })
}

func equal(a, b any) bool {
	x, xok := number(a)
	y, yok := number(b)
	if xok || yok {
		const exact = 1 << 53 // above it, different integers share a float64
		return xok && yok && x == y && (math.Abs(x) < exact || !less(a, b) && !less(b, a))
	}
	switch a.(type) {
	case string, bool:
		return a == b
	}
	return false
}

// less compares two numbers without rounding.
func less(a, b any) bool {
	x, _ := number(a)
	y, _ := number(b)
	if x != y {
		return x < y
	}
	p, q := expr.Rat(a), expr.Rat(b)
	return p != nil && q != nil && p.Cmp(q) < 0
}

func number(v any) (float64, bool) {
	switch n := v.(type) {
	case float64:
		return n, true
	case json.Number:
		f, _ := n.Float64() // infinite if it is out of range
		return f, true
	case int:
		return float64(n), true
	case int64:
		return float64(n), true
	case uint64:
		return float64(n), true
	}
	return 0, false
}

// brief describes a value without revealing personal data. It prints only numbers and booleans
// verbatim.
func brief(v any) string {
	switch x := v.(type) {
	case string:
		return fmt.Sprintf("a non-matching string of %d bytes", len(x))
	case map[string]any:
		return "an object"
	case []any:
		return fmt.Sprintf("a list of %d items", len(x))
	}
	return fmt.Sprint(v)
}

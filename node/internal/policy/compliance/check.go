package compliance

import (
	"errors"
	"fmt"
	"slices"
	"strings"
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
		if v.Field != "" || operators > 0 {
			return errors.New("cel cannot be combined with a field or another operator")
		}
		var err error
		v.program, err = expressions.Compile(v.Expression)
		return err
	}
	switch {
	case operators != 1:
		return fmt.Errorf("field %q has %d operators: want exactly one of equals, exists, in, not_in, greater_than, less_than, or cel", v.Field, operators)
	case v.paths == nil && !knownField(v.Field):
		return fmt.Errorf("field %q must begin with one of: %s", v.Field, strings.Join(roots, ", "))
	case len(v.In) > MaxValues || len(v.NotIn) > MaxValues:
		return fmt.Errorf("field %q lists more than %d values", v.Field, MaxValues)
	}
	for _, list := range [][]any{{v.Equals}, v.In, v.NotIn} {
		for _, x := range list {
			switch x.(type) {
			case nil, string, bool, int, int64, uint64, float64:
			default:
				return fmt.Errorf("field %q is compared with %T: want a string, number or boolean", v.Field, x)
			}
		}
	}
	return nil
}

// holds reports whether the intent passes the validation. why is a human-readable explanation.
func (v *Validation) holds(task map[string]any) (ok bool, why string) {
	if v.program != nil {
		return v.program.Holds(map[string]any{"task": task})
	}
	if v.test != nil {
		return v.test(task)
	}
	value, found := lookup(task, v.Field)
	for _, path := range v.paths {
		if value, found = lookup(task, path); found {
			break
		}
	}
	show := func() string {
		if !found {
			return "is missing"
		}
		return fmt.Sprintf("is %s", brief(value))
	}
	switch {
	case v.Exists != nil:
		return found == *v.Exists, v.Field + " " + show()
	case v.NotIn != nil:
		// A missing field passes not_in. Use exists to require it.
		return !contains(v.NotIn, value, found), v.Field + " " + show()
	case v.In != nil:
		return contains(v.In, value, found), v.Field + " " + show()
	case v.Equals != nil:
		return found && equal(v.Equals, value), v.Field + " " + show()
	}
	n, isNumber := number(value)
	if v.GreaterThan != nil {
		return found && isNumber && n > *v.GreaterThan, v.Field + " " + show()
	}
	return found && isNumber && n < *v.LessThan, v.Field + " " + show()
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
		return xok && yok && x == y
	}
	switch a.(type) {
	case string, bool:
		return a == b
	}
	return false
}

func number(v any) (float64, bool) {
	switch n := v.(type) {
	case float64:
		return n, true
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

package compliance

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// finding is the result of one validation.
type finding struct {
	ok        bool
	why       string
	malformed bool // the task is ambiguous or has a value of the wrong type, so the rule's message alone would mislead
}

var passed = finding{ok: true}

func malformed(format string, args ...any) finding {
	return finding{why: fmt.Sprintf(format, args...), malformed: true}
}

// duplicateKeys is the task field that lists the documents, input or context, in which an object repeats a key.
// JSON parsers disagree on which value wins, so the agent may read another value than the rule.
const duplicateKeys = "duplicate_keys"

// keySet holds the keys that a pack's rules read. Such a key is never taken for a misspelling of another.
type keySet map[string]bool

// field is the result of looking up a path in a task.
type field struct {
	finding      // not ok if the lookup is ambiguous
	value   any  // nil if the field is absent or null
	null    bool // the field is present, and its value is null
	parent  any  // the value at which the lookup stopped
	depth   int  // the number of keys that lead to parent
}

// read looks up a path. The lookup is ambiguous if the document has a duplicate key, if a key on the path is also
// present in another spelling, or if it is absent and a key that looks like a misspelling of it is present.
func (known keySet) read(task map[string]any, path []string) field {
	if twice, _ := task[duplicateKeys].([]string); slices.Contains(twice, path[0]) {
		return field{finding: malformed("%s has a duplicate key; send each key once", path[0])}
	}
	f := field{finding: passed, value: task[path[0]]}
	for i := 1; i < len(path) && f.value != nil; i++ {
		object, _ := f.value.(map[string]any)
		value, present := object[path[i]]
		f.parent, f.depth, f.value, f.null = f.value, i, value, present && value == nil && i == len(path)-1
		if other := known.lookalike(object, path[i:]); other != "" {
			at := strings.Join(path[:i], ".")
			if f.value != nil {
				return field{finding: malformed("%s has both %q and %q; send only %q", at, path[i], other, path[i])}
			}
			return field{finding: malformed("the rule reads %s, but %s has %q; correct the spelling in the task or in the rule", strings.Join(path, "."), at, other)}
		}
	}
	return f
}

// lookalike returns the first key of object, in sorted order, that could be mistaken for rest[0], or "".
func (known keySet) lookalike(object map[string]any, rest []string) (first string) {
	name, absent := fold(rest[0]), object[rest[0]] == nil
	for key := range object {
		if key == rest[0] || len(key) < len(name)-1 || known[key] || first != "" && key > first {
			continue
		}
		if folded := fold(key); folded == name || absent && isTypo(folded, name) || len(rest) > 1 && strings.HasPrefix(folded, name+"."+fold(rest[1])) {
			first = key
		}
	}
	return first
}

// with returns a copy of object in which the existing field at path has another value. A nil value deletes it.
func with(object map[string]any, path []string, value any) map[string]any {
	out := maps.Clone(object)
	switch child, _ := object[path[0]].(map[string]any); {
	case len(path) > 1 && child != nil:
		out[path[0]] = with(child, path[1:], value)
	case len(path) > 1:
	case value == nil:
		delete(out, path[0])
	default:
		out[path[0]] = value
	}
	return out
}

// types lists the values of a validation's type.
var types = []string{"string", "number", "boolean", "list", "object"}

// typeOf returns one of types, or "" for null.
func typeOf(v any) string {
	switch v.(type) {
	case nil:
		return ""
	case string:
		return "string"
	case bool:
		return "boolean"
	case []any:
		return "list"
	case map[string]any:
		return "object"
	}
	return "number"
}

func withArticle(typ string) string {
	if typ == "object" {
		return "an object"
	}
	return "a " + typ
}

// checkType requires that a value has the type of one of the operands that it is compared with.
func checkType(name string, value any, operands []any) finding {
	var want []string
	for _, x := range operands {
		if typeOf(x) == typeOf(value) {
			return passed
		}
		if x != nil && !slices.Contains(want, withArticle(typeOf(x))) {
			want = append(want, withArticle(typeOf(x)))
		}
	}
	if len(want) == 0 {
		return passed
	}
	return malformed("%s is %s; want %s", name, withArticle(typeOf(value)), strings.Join(want, " or "))
}

// isEmpty reports whether v is a blank string, or a list or object without entries.
func isEmpty(v any) bool {
	switch x := v.(type) {
	case string:
		return strings.TrimFunc(x, invisible) == ""
	case []any:
		return len(x) == 0
	case map[string]any:
		return len(x) == 0
	}
	return false
}

// respell returns the operand that equals value once both are mapped by canonical. It prefers an exact match, and
// returns false if there is no match.
func respell(operands []any, value any, canonical func(string) string) (any, bool) {
	if contains(operands, value, true) {
		return value, true
	}
	if s, ok := value.(string); ok && canonical != nil {
		s = canonical(s)
		for _, x := range operands {
			if literal, ok := x.(string); ok && canonical(literal) == s {
				return literal, true
			}
		}
	}
	return value, false
}

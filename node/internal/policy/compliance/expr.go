package compliance

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/node/internal/policy/expr"
)

// expressions is the CEL environment for rules. Its only variable is task.
var expressions = expr.ForTask()

// uses returns the task fields that the validation's expression names. Their paths omit the variable.
func (v *Validation) uses(yield func(expr.Use) bool) {
	if v.program == nil {
		return
	}
	for _, u := range v.program.Uses() {
		if u.Path[0] != "task" {
			continue
		}
		if u.Path = u.Path[1:]; !yield(u) {
			return
		}
	}
}

// evaluate checks the fields that the expression names, and then evaluates it. A data class or region takes the
// spelling that the expression uses. If another value is spelt differently than in the expression, or is empty
// where the expression tests for presence, the expression must hold both for the task as submitted and for the
// task with that value respelt or removed.
func (v *Validation) evaluate(task map[string]any) finding {
	type change struct {
		path  []string
		value any
	}
	var doubts []change
	for u := range v.uses {
		f := v.known.read(task, u.Path)
		if !f.ok {
			return f.finding
		}
		name := strings.Join(u.Path, ".")
		if f.value == nil {
			if u.Tested && f.null { // has() reports a null field as present
				doubts = append(doubts, change{u.Path, nil})
			}
			continue
		}
		if x := checkType(name, f.value, u.Literals); !x.ok && !u.AnyType {
			return x
		}
		canonical := comparisonOf(u.Path[len(u.Path)-1])
		if literal, ok := respell(u.Literals, f.value, canonical); ok {
			if literal != f.value {
				task = with(task, u.Path, literal)
			}
		} else if literal, ok := respell(u.Literals, f.value, normalize); ok {
			doubts = append(doubts, change{u.Path, literal})
		} else if u.Tested && isEmpty(f.value) {
			doubts = append(doubts, change{u.Path, nil})
		} else if lower := v.lowerName(name, f.value); lower != "" {
			doubts = append(doubts, change{u.Path, lower})
		}
	}
	ok, why := v.program.Holds(map[string]any{"task": task})
	if !ok || len(doubts) == 0 {
		return finding{ok: ok, why: why}
	}
	var names []string
	for _, c := range doubts {
		task, names = with(task, c.path, c.value), append(names, strings.Join(c.path, "."))
	}
	if ok, why = v.program.Holds(map[string]any{"task": task}); ok {
		return passed
	}
	return finding{why: why + " once the spelling or the empty value of " + strings.Join(names, ", ") + " is disregarded"}
}

// lowerName returns an action, verb or data class in lower case, for expressions that match it with a function
// such as startsWith. It returns "" if that changes nothing, or if the expression itself quotes upper case.
func (v *Validation) lowerName(field string, value any) string {
	s, _ := value.(string)
	if !slices.Contains([]string{"action", "verb", "data_classification"}, field) || strings.ToLower(s) == s {
		return ""
	}
	for i, part := range strings.Split(strings.ReplaceAll(v.Expression, `'`, `"`), `"`) {
		if i%2 == 1 && strings.ToLower(part) != part {
			return ""
		}
	}
	return strings.ToLower(s)
}

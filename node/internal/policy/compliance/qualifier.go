package compliance

import (
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
)

// spellings returns the forms of a task that must all pass validation v: the task as submitted,
// then the task without its action's qualifiers. Otherwise deploy@small would pass `task.action !=
// "deploy"`. If v names the qualified action, the less qualified forms are not checked.
func (r *Rule) spellings(v *Validation, task map[string]any) []map[string]any {
	forms := []map[string]any{task}
	action, target, class := subjectOf(task)
	for _, plainer := range ledger.CoveringActions(action) {
		// A manifest's built-in tests read the action only to grant auto-approval.
		if v.test != nil || v.names(action, action[len(plainer):], target) || !r.Trigger.fits(plainer, target, class) {
			break
		}
		form := maps.Clone(task)
		form["action"], form["verb"] = plainer, plainer+":"+target
		forms, action = append(forms, form), plainer
	}
	return forms
}

// names reports whether v has the qualified action, or its qualifier, as a literal.
func (v *Validation) names(action, qualifier, target string) bool {
	return slices.ContainsFunc([]string{action, action + ":", action + ":" + target, qualifier}, func(s string) bool {
		return equal(v.Equals, s) || contains(v.In, s, true) ||
			strings.Contains(v.Expression, `"`+s+`"`) || strings.Contains(v.Expression, `'`+s+`'`)
	})
}

// holds evaluates v for every spelling of task and returns the first failure.
func (r *Rule) holds(v *Validation, task map[string]any) (ok bool, why string) {
	for _, form := range r.spellings(v, task) {
		if ok, why = v.holds(form); !ok {
			break
		}
	}
	return ok, why
}

// recall is like holds, for a recorded task. A definite failure takes precedence over an unknown
// field.
func (r *Rule) recall(v *Validation, task map[string]any, seen map[string]string) (ok bool, unknown string) {
	for _, form := range r.spellings(v, task) {
		held, field := v.recall(form, seen)
		if held {
			continue
		}
		if unknown = field; field == "" {
			return false, ""
		}
	}
	return unknown == "", unknown
}

// subjectOf returns the fields of a task that triggers match.
func subjectOf(task map[string]any) (action, target, classification string) {
	action, _ = task["action"].(string)
	target, _ = task["target"].(string)
	classification, _ = task["data_classification"].(string)
	return action, target, classification
}

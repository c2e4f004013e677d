package compliance

import (
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/task"
)

// spellings returns the variants of a task that must all pass validation v: the task as submitted, then
// copies with the action's qualifiers removed. Otherwise deploy@small would pass `task.action != "deploy"`.
// If v mentions the qualified action explicitly, the less qualified variants are omitted.
func (r *Rule) spellings(v *Validation, fields map[string]any) []map[string]any {
	forms := []map[string]any{fields}
	action, target, class := subjectOf(fields)
	for _, plainer := range task.CoveringActions(action) {
		// A manifest's built-in tests read the action only to grant auto-approval.
		if v.test != nil || v.names(action, action[len(plainer):], target) || !r.Trigger.fits(newSubject(plainer, target, class)) {
			break
		}
		form := maps.Clone(fields)
		form["action"], form["verb"] = plainer, plainer+":"+target
		forms, action = append(forms, form), plainer
	}
	return forms
}

// names reports whether v mentions the qualified action, or its qualifier, as a string literal.
func (v *Validation) names(action, qualifier, target string) bool {
	return slices.ContainsFunc([]string{action, action + ":", action + ":" + target, qualifier}, func(s string) bool {
		return equal(v.Equals, s) || contains(v.In, s, true) ||
			strings.Contains(v.Expression, `"`+s+`"`) || strings.Contains(v.Expression, `'`+s+`'`)
	})
}

// holds evaluates v for every variant of task that Rule.spellings returns, and reports the first failure.
func (r *Rule) holds(v *Validation, task map[string]any) finding {
	for _, form := range r.spellings(v, task) {
		if f := v.holds(form); !f.ok {
			return f
		}
	}
	return passed
}

// recall is like Rule.holds, but for a task from the audit log. If one variant of the task definitely fails,
// recall reports that failure even if another variant depends on an unrecorded field.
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

// subjectOf returns the task fields that a trigger is matched against.
func subjectOf(task map[string]any) (action, target, classification string) {
	action, _ = task["action"].(string)
	target, _ = task["target"].(string)
	classification, _ = task["data_classification"].(string)
	return action, target, classification
}

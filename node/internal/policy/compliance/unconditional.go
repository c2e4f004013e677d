package compliance

import (
	"cmp"
	"slices"
)

// identifyingFields are the task fields that a fleet and a capability determine.
var identifyingFields = []string{"fleet_id", "action", "target", "verb"}

// AlwaysRefuses reports whether a rule refuses a capability in a fleet whatever the task's other fields are. If it cannot
// tell, it returns false.
func (p *Pack) AlwaysRefuses(fleet, action, target string) bool {
	task := map[string]any{"fleet_id": fleet, "action": action, "target": target, "verb": action + ":" + target}
	subject := newSubject(action, target, "")
	for i := range p.Rules {
		r := &p.Rules[i]
		if len(r.Trigger.classes) > 0 || !r.Trigger.covers(subject) {
			continue
		}
		for j := range r.Validations {
			v := &r.Validations[j]
			refuses := cmp.Or(v.effect, r.Effect) == Refuse
			if !refuses && !r.every { // its violation would hide the later ones
				break
			}
			if refuses && v.isDecidedBy(task) && !r.holds(v, task).ok {
				return true
			}
		}
	}
	return false
}

// isDecidedBy reports whether the validation needs no more than a task's identifying fields.
func (v *Validation) isDecidedBy(task map[string]any) bool {
	identifies := func(field string) bool { return slices.Contains(identifyingFields, field) }
	if v.program == nil {
		return v.test == nil && v.paths == nil && identifies(v.Field)
	}
	unknown := append(slices.DeleteFunc(slices.Clone(roots), identifies), "recorded")
	holds, known := v.program.HoldsPartly(map[string]any{"task": task}, unknown...)
	return known && !holds
}

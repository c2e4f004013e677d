package compliance

import (
	"fmt"
	"slices"
	"strings"
)

// ClassRule is the rule ID of a violation that reports a missing or unknown data class.
const ClassRule = "data-class"

// standardClasses are the classes of the Works With Agents formats, which every manifest recognises.
var standardClasses = []string{"public", "internal", "confidential", "restricted"}

// prepareClasses collects the classes that the pack recognises.
func (p *Pack) prepareClasses() (errs []error) {
	if p.Classes != nil && (len(p.Classes) == 0 || len(p.Classes) > MaxValues) {
		errs = append(errs, fmt.Errorf("data_classes has %d values: want 1 to %d", len(p.Classes), MaxValues))
	}
	add := func(class string) (added bool) {
		if added = !slices.Contains(p.folded, fold(class)); added {
			p.recognised, p.folded = append(p.recognised, class), append(p.folded, fold(class))
		}
		return added
	}
	for _, class := range p.Classes {
		if fold(class) == "" || !add(class) {
			errs = append(errs, fmt.Errorf("data_classes: %q is empty or listed twice", class))
		}
	}
	for i := range p.Rules {
		for _, class := range p.Rules[i].Trigger.Classifications {
			if add(class) && p.Classes != nil {
				errs = append(errs, fmt.Errorf("rule %d (%s): trigger: data class %q is not in data_classes", i+1, p.Rules[i].ID, class))
			}
		}
	}
	if p.Classes == nil {
		for _, class := range p.implied {
			add(class)
		}
	}
	return errs
}

// checkClass returns a violation if a rule of p depends on the task's data class, and the class is missing or none
// of the packs recognises it. A pack without data_classes cannot tell an unknown class from an irrelevant one, so it
// rejects only misspellings of its own classes.
func (p *Pack) checkClass(packs []*Pack, s subject) *Violation {
	if s.class == "" && p.Classes == nil || s.class != "" && slices.ContainsFunc(packs, func(x *Pack) bool { return slices.Contains(x.folded, s.class) }) {
		return nil
	}
	if p.Classes == nil && p.implied == nil && !slices.ContainsFunc(p.folded, func(class string) bool { return isTypo(class, s.class) }) {
		return nil
	}
	var needs *Rule // the strictest rule that depends on the class
	for i := range p.Rules {
		r := &p.Rules[i]
		if (len(r.Trigger.classes) > 0 || s.class != "" && r.readsClass()) && r.Trigger.covers(s) && (needs == nil || needs.Effect == Warn) {
			needs = r
		}
	}
	if needs == nil {
		return nil
	}
	v := &Violation{Pack: p.Name(), Rule: ClassRule, Reference: needs.Reference, Severity: needs.Severity, Effect: Refuse}
	if needs.Effect == Warn {
		v.Effect = Warn
	}
	fix := "set compliance.data_classification to one of " + strings.Join(p.recognised, ", ")
	if v.Why = "the data class is not recognised"; s.class == "" {
		v.Why, fix = "the task has no data class", fix+", or give the fleet a default data class"
	}
	v.Message = fmt.Sprintf("%s, and rule %s depends on it; %s", v.Why, needs.ID, fix)
	return v
}

// readsClass reports whether one of the rule's validations reads the data class.
func (r *Rule) readsClass() bool {
	for i := range r.Validations {
		if slices.ContainsFunc(r.Validations[i].locations, func(path []string) bool { return path[0] == "data_classification" }) {
			return true
		}
	}
	return false
}

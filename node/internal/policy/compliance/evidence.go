package compliance

// A decision's audit record says which evidence the task supplied and which it lacked. Reports read only the
// record, so they stay true after the task has been erased or deleted. The record can never be erased, so it has the
// text of a reference only under the rules for a ticket.

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// The states of a piece of evidence. A reference's state is its text, or "withheld".
const (
	Missing = "missing"
	Present = "present"
	// Required is the state of a sign-off, which follows the decision. The task's later records show it.
	Required = "required"
)

// The types of evidence that the cluster supplies.
const (
	auditLog = "audit_log"
	SignOff  = "sign_off"
)

// evidencePrefix starts the name of a piece of evidence in a record. No field's path starts with it.
const evidencePrefix = "evidence."

// Limits of the evidence in one record. With the ticket and the digests, it fits the record's 2 KiB.
const (
	maxEvidenceBytes     = 850
	maxEvidenceNameBytes = 64
)

// truncatedEvidence ends the evidence of a record that cannot hold all of it.
const truncatedEvidence = evidencePrefix + "others omitted"

var (
	referenceKey = regexp.MustCompile(`^[a-z][a-z0-9_]{0,59}_ref$`)
	// personKey matches the key of a reference to a person, as opposed to a document.
	personKey = regexp.MustCompile(`(subject|patient|person|customer|client|user|employee|member|citizen|account|applicant|candidate|student|nhs)(_id|_number)?_ref$`)
	notInName = regexp.MustCompile(`[^a-z0-9_.]+`)
)

// evidenceName returns the name under which a record has a type of evidence or a field.
func evidenceName(s string) string {
	s = notInName.ReplaceAllString(normalize(s), "_")
	return s[:min(len(s), maxEvidenceNameBytes)]
}

// Need is a piece of evidence that a rule requires.
type Need struct {
	Name  string
	paths []string // the candidate locations in a task
	field bool     // a native rule names it, and its digest is recorded
}

// needs returns the evidence that the rule requires, other than the audit log.
func (r *Rule) needs() (list []Need) {
	for _, proof := range r.Required {
		need := Need{Name: evidenceName(proof.Type)}
		if need.Name == auditLog || need.Name == "" {
			continue
		}
		key := strings.TrimPrefix(strings.TrimPrefix(proof.Type, "action."), "compliance.")
		for _, k := range slices.Compact([]string{key, need.Name, need.Name + "_ref"}) {
			need.paths = slices.Concat(need.paths, pathsOf("compliance."+k))
		}
		if strings.HasPrefix(key, "parameters.") || knownField(key) {
			need.paths = append(need.paths, pathsOf(key)...)
		}
		list = append(list, need)
	}
	for _, path := range r.Evidence {
		list = append(list, Need{Name: evidenceName(path), paths: []string{path}, field: true})
	}
	return list
}

// Needs returns the evidence that the rule requires, other than the audit log.
func (r *Rule) Needs() []Need { return r.needed }

// Citation returns the article that the rule implements, with its regulation.
func (r *Rule) Citation() string { return r.citation }

// StateIn returns the state of the evidence according to a decision's record, or "" if the record does not say.
// Earlier releases recorded only the fields that a rule read.
func (n *Need) StateIn(recorded string) string {
	seen := ReadSeen(recorded)
	if state := seen[evidencePrefix+n.Name]; state != "" {
		return state
	}
	if n.Name == SignOff {
		return Required
	}
	state := ""
	for _, path := range n.paths {
		switch seen[path] {
		case "", malformedField:
		case Absent:
			state = Missing
		default:
			return Present
		}
	}
	return state
}

// noteEvidence adds the evidence that a triggered rule requires to the decision.
func (d *Decision) noteEvidence(r *Rule, task map[string]any) {
	for _, need := range r.needed {
		state := need.stateOf(task)
		if state != Present || !need.field {
			d.setEvidence(need.Name, state)
		}
	}
}

func (n *Need) stateOf(task map[string]any) string {
	if n.Name == SignOff {
		return Required
	}
	for _, path := range n.paths {
		value, found := lookup(task, path)
		if !found || isEmpty(value) || value == false && !n.field {
			continue
		}
		if key := path[strings.LastIndexByte(path, '.')+1:]; referenceKey.MatchString(key) && !n.field {
			return referenceText(task, key, value)
		}
		return Present
	}
	return Missing
}

// noteReferences adds every compliance.*_ref of a task to the decision, whether or not a rule requires it.
func (d *Decision) noteReferences(task map[string]any) {
	for _, path := range []string{"context.compliance", "input.compliance"} {
		section, _ := lookup(task, path)
		fields, _ := section.(map[string]any)
		for key, value := range fields {
			if referenceKey.MatchString(key) && value != nil && !isEmpty(value) {
				d.setEvidence(key, referenceText(task, key, value))
			}
		}
	}
}

// referenceText returns the text of a reference, or "withheld" if it could identify a person.
func referenceText(task map[string]any, key string, value any) string {
	s := identifier(value)
	if !ticketForm.MatchString(s) || personKey.MatchString(key) || s == Required {
		return withheldTicket
	}
	impersonal := func(k string) bool {
		return k == key || k == "regulation_refs" || k == "data_classification" || isTicketKey(k)
	}
	others := []any{withoutReferences(task["input"]), withoutReferences(task["context"])}
	if hasValue(others, overlaps(s), impersonal) {
		return withheldTicket
	}
	return s
}

// withoutReferences returns a payload without the references to documents in its compliance section. They often share
// a project's name or number.
func withoutReferences(payload any) any {
	object, _ := payload.(map[string]any)
	section, ok := object["compliance"].(map[string]any)
	if !ok {
		return payload
	}
	section = maps.Clone(section)
	maps.DeleteFunc(section, func(key string, _ any) bool { return referenceKey.MatchString(key) && !personKey.MatchString(key) })
	return with(object, []string{"compliance"}, section)
}

func (d *Decision) setEvidence(name, state string) {
	if d.Supplied == nil {
		d.Supplied = map[string]string{}
	}
	if d.Supplied[name] == "" || state == Missing {
		d.Supplied[name] = state
	}
}

// AddEvidence adds the evidence of a decision on the same task under another data class.
func (d *Decision) AddEvidence(other *Decision) {
	for name, state := range other.Supplied {
		d.setEvidence(name, state)
	}
}

// MissingEvidence returns the names of the evidence that the triggered rules require and the task lacks.
func (d *Decision) MissingEvidence() []string {
	names := []string{}
	for _, name := range slices.Sorted(maps.Keys(d.Supplied)) {
		if d.Supplied[name] == Missing {
			names = append(names, name)
		}
	}
	return names
}

// encodeEvidence returns pairs of a name and a state. What is missing comes first, so that truncation drops it last.
func encodeEvidence(supplied map[string]string) string {
	rank := map[string]int{Missing: -2, Required: -1}
	names := slices.Sorted(maps.Keys(supplied))
	slices.SortStableFunc(names, func(a, b string) int { return rank[supplied[a]] - rank[supplied[b]] })
	var b strings.Builder
	for _, name := range names {
		pair := evidencePrefix + name + " " + supplied[name] + " "
		if b.Len()+len(pair)+len(truncatedEvidence) > maxEvidenceBytes {
			return b.String() + truncatedEvidence
		}
		b.WriteString(pair)
	}
	return strings.TrimSpace(b.String())
}

// EvidenceOf returns the state of each piece of evidence in a decision's record, by name.
func EvidenceOf(recorded string) (states map[string]string) {
	if !strings.Contains(recorded, evidencePrefix) {
		return nil
	}
	states = map[string]string{}
	for key, state := range ReadSeen(recorded) {
		if name, is := strings.CutPrefix(key, evidencePrefix); is {
			states[name] = state
		}
	}
	return states
}

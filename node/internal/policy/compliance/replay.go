package compliance

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/policy/expr"
)

// Past is the part of an intent that the audit log records.
type Past struct {
	Fleet, Action, Target     string
	Guarantee, Classification string
	Regulations               []string
	Seen                      map[string]string // maps each field to the SHA-256 of its JSON, or to Absent
	Unasked                   bool              // the task needed no approval
}

// Absent is recorded in place of a digest if the intent did not have the field.
const Absent = "none"

// malformedField is recorded in place of a digest if the field was ambiguous or had the wrong type.
const malformedField = "malformed"

// withheldField is recorded in place of a digest that could identify a person. The value is not empty.
const withheldField = "present"

// maxSeenBytes limits the size of the field digests in one record.
const maxSeenBytes = 1 << 10

// Seen encodes fields and their digests for an audit record.
func Seen(fields map[string]string) string {
	var b strings.Builder
	for _, f := range slices.Sorted(maps.Keys(fields)) {
		s := f + " sha256:" + fields[f]
		if fields[f] == Absent || fields[f] == malformedField || fields[f] == withheldField {
			s = f + " " + fields[f]
		}
		if b.Len()+len(s) >= maxSeenBytes {
			break
		}
		if b.Len() > 0 {
			b.WriteByte(' ')
		}
		b.WriteString(s)
	}
	return b.String()
}

// ReadSeen decodes the output of Seen.
func ReadSeen(s string) map[string]string {
	out := map[string]string{}
	words := strings.Fields(s)
	for i := 0; i+1 < len(words); i += 2 {
		out[words[i]] = strings.TrimPrefix(words[i+1], "sha256:")
	}
	return out
}

// approvers is the field with the number of approvals that a task requests.
const (
	approvers        = "approvers"
	maxTaskApprovers = 16 // maximum that a task may request
)

func (in *Past) approvers() (n int, known bool) {
	for digest := in.Seen[approvers]; digest != "" && n <= maxTaskApprovers; n++ {
		if digestOf(n) == digest {
			return n, true
		}
	}
	return 0, in.Unasked
}

// recordFields records the task fields that the rule reads. Anyone can test a guess against a digest, so a value
// gets one only if it identifies nobody, or if the rule declares it as evidence and the task's class is not sensitive.
func (r *Rule) recordFields(fields map[string]any, into map[string]string) {
	class, _ := fields["data_classification"].(string)
	note := func(path string, public func(value any) bool) {
		if into[path] != "" && into[path] != withheldField {
			return
		}
		switch value, ok := lookup(fields, path); {
		case !ok:
			into[path] = Absent
		case path == approvers || isTrivial(value) || public(value):
			into[path] = digestOf(value)
		default:
			into[path] = withheldField
		}
	}
	for i := range r.Validations {
		v := &r.Validations[i]
		for _, path := range slices.Concat([]string{v.Field}, v.paths, v.reads) {
			if strings.HasPrefix(path, "input.") || strings.HasPrefix(path, "context.") || path == approvers {
				note(path, v.hasOperand)
			}
		}
		if strings.Contains(v.Expression, "task."+approvers) {
			note(approvers, nil)
		}
	}
	for _, path := range r.Evidence {
		note(path, func(any) bool { return !task.Sensitive(class) })
	}
}

// isTrivial reports whether a value is null, a boolean or empty.
func isTrivial(value any) bool {
	switch x := value.(type) {
	case nil, bool:
		return true
	case string:
		return x == ""
	case []any:
		return len(x) == 0
	case map[string]any:
		return len(x) == 0
	}
	return false
}

// hasOperand reports whether the value is one of the validation's operands, which the pack already discloses.
func (v *Validation) hasOperand(value any) bool {
	digest := digestOf(value)
	return slices.ContainsFunc(slices.Concat(v.In, v.NotIn, []any{v.Equals}), func(x any) bool { return digestOf(x) == digest })
}

// markMalformed replaces the digests of the validation's fields, because a digest does not show what was wrong.
func (v *Validation) markMalformed(seen map[string]string) {
	for _, path := range v.locations {
		if name := strings.Join(path, "."); seen[name] != "" {
			seen[name] = malformedField
		}
	}
}

func digestOf(value any) string {
	b, err := json.Marshal(value)
	if err != nil {
		return Absent
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// ReplayResult is the decision that a pack would have made about a past intent.
type ReplayResult struct {
	Effect  Effect // empty if the intent is allowed
	Rule    string // the deciding rule, or the rule that cannot be evaluated
	Unknown string // the unrecorded field; empty if the result is certain
}

// Replay evaluates the pack against a past intent. If a rule depends on a field that was not recorded, the
// result is unknown, unless the intent definitely violates another rule that is at least as strict.
func (p *Pack) Replay(in *Past) ReplayResult {
	refs := make([]any, len(in.Regulations))
	for i, s := range in.Regulations {
		refs[i] = s
	}
	task := map[string]any{"action": in.Action, "target": in.Target, "verb": in.Action + ":" + in.Target, "fleet_id": in.Fleet, "guarantee": in.Guarantee,
		"regulation_refs": refs, "recorded": true}
	if in.Classification != "" {
		task["data_classification"] = in.Classification
	}
	if n, known := in.approvers(); known {
		task[approvers] = n
	}
	s := newSubject(in.Action, in.Target, in.Classification)
	if v := p.checkClass([]*Pack{p}, s); v != nil && v.Effect == Refuse {
		return ReplayResult{Effect: Refuse, Rule: ClassRule}
	}
	var sure, open ReplayResult
	for i := range p.Rules {
		r := &p.Rules[i]
		if r.Effect == Warn || !r.Trigger.fits(s) {
			continue
		}
		for k := range r.Validations {
			v := &r.Validations[k]
			effect := r.Effect
			if v.effect != "" {
				effect = v.effect
			}
			if effect == RaiseLevel && levelRank(in.Guarantee) >= max(levelRank(r.Level), levelRank(v.level)) {
				continue
			}
			ok, unknown := r.recall(v, task, in.Seen)
			if into := &sure; !ok {
				if unknown != "" {
					into = &open
				}
				if strictness[effect] > strictness[into.Effect] {
					*into = ReplayResult{effect, r.ID, unknown}
				}
			}
		}
	}
	if strictness[open.Effect] > strictness[sure.Effect] {
		return open
	}
	return sure
}

var strictness = map[Effect]int{RaiseLevel: 1, RequireApproval: 2, Refuse: 3}

// recall reports whether a task from the audit log passes the validation. If the answer depends on a field
// that was not recorded, recall returns that field's name as unknown.
func (v *Validation) recall(task map[string]any, seen map[string]string) (ok bool, unknown string) {
	if v.Expression != "" {
		ok, unknown = recallExpression(v.program, task)
		if ok && !slices.ContainsFunc(v.locations, func(path []string) bool { return task[path[0]] == nil }) {
			ok = v.holds(task).ok // also with the names respelt
		}
		return ok, unknown
	}
	for _, path := range v.reads {
		if seen[path] != Absent { // the value was not recorded
			return false, path
		}
	}
	if v.test != nil {
		return v.test(task).ok, ""
	}
	paths := v.paths
	if paths == nil {
		paths = []string{v.Field}
	}
	for _, path := range paths {
		if root, _, _ := strings.Cut(path, "."); root != "input" && root != "context" {
			if _, has := task[root]; !has && root != "data_classification" {
				return false, path
			}
			if _, found := lookup(task, path); found || len(paths) == 1 {
				return v.holds(task).ok, ""
			}
			continue
		}
		switch digest, known := seen[path]; {
		case !known || digest == malformedField:
			return false, path
		case digest != Absent:
			return v.fits(digest, path)
		}
	}
	return v.allowsAbsence(), "" // the field was absent
}

// fits evaluates the validation for a field of which only the digest is known. It compares that digest with
// the digests of the validation's operands.
func (v *Validation) fits(digest, path string) (ok bool, unknown string) {
	among := func(list []any) bool {
		anyCase := v.NotIn != nil || comparisonOf(path[strings.LastIndexByte(path, '.')+1:]) != nil
		return slices.ContainsFunc(list, func(x any) bool {
			s, isText := x.(string)
			return digestOf(x) == digest || isText && anyCase && (digestOf(strings.ToLower(s)) == digest || digestOf(strings.ToUpper(s)) == digest)
		})
	}
	switch {
	case digest == withheldField && v.Exists == nil:
		return false, path
	case v.Exists != nil:
		return *v.Exists && !among([]any{"", []any{}, map[string]any{}}), ""
	case v.In != nil:
		return among(v.In), ""
	case v.NotIn != nil:
		return !among(v.NotIn), ""
	case v.Equals != nil:
		return among([]any{v.Equals}), ""
	}
	return false, path // a digest does not show whether a value is greater or less than another
}

// notRecorded lists the task fields that audit records omit.
var notRecorded = []string{"input", "context", "description", "approvers", "reversible", "session_id", "agent_id"}

// recallExpression partially evaluates an expression, treating unrecorded fields as unknown.
func recallExpression(p *expr.Program, task map[string]any) (ok bool, unknown string) {
	var open []string
	for _, f := range notRecorded {
		if _, known := task[f]; !known {
			open = append(open, f)
		}
	}
	ok, known := p.HoldsPartly(map[string]any{"task": task}, open...)
	if known {
		return ok, ""
	}
	for _, f := range notRecorded {
		if _, known := task[f]; !known && strings.Contains(p.Text(), "task."+f) {
			return false, f
		}
	}
	return false, p.Text()
}

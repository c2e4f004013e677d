package trust

import (
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
)

// withoutEvaluations returns the entries of live work. It does not modify list.
func withoutEvaluations(list []control.Evidence) []control.Evidence {
	if !slices.ContainsFunc(list, control.Evidence.OfEvaluations) {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), control.Evidence.OfEvaluations)
}

// mergeEvaluations returns one entry for each capability and version. It does not modify list.
func mergeEvaluations(list []control.Evidence, now int64) []control.Evidence {
	merged := withoutEvaluations(list)
	for _, e := range list {
		if !e.OfEvaluations() {
			continue
		}
		i := slices.IndexFunc(merged, func(x control.Evidence) bool { return x.Capability == e.Capability && x.Version == e.Version })
		if i < 0 {
			merged = append(merged, e)
			continue
		}
		sum := merged[i].At(now)
		e = e.At(now)
		sum.Good += e.Good
		sum.Bad += e.Bad
		sum.Wrong += e.Wrong
		sum.Recent = byTime(slices.Concat(sum.Recent, e.Recent))
		merged[i] = sum
	}
	return merged
}

// evaluationAt returns the entry of the version that was last evaluated for a capability by a time, or -1.
func evaluationAt(list []control.Evidence, capability string, millis int64) int {
	for i, e := range slices.Backward(list) {
		if e.OfEvaluations() && e.Capability == capability && e.FirstMillis <= millis {
			return i
		}
	}
	return -1
}

// withEvaluationFlag returns the kind under which an event's result is stored.
func (t *Tallies) withEvaluationFlag(e *task.Event, s *standing, kind control.ResultKind) control.ResultKind {
	if !e.Evaluation || kind == noResult || t.mu.format < ledger.Format6 {
		return kind
	}
	apart := func(x control.Evidence) bool {
		return x.OfEvaluations() && x.Capability == e.Capability && x.Version == s.version
	}
	if kind.Amends() && !slices.ContainsFunc(s.holder.Evidence, apart) { // the verdict is from before Format6
		return kind
	}
	return kind | control.ResultInEvaluation
}

// live returns the record without evaluations.
func (r *Record) live() *Record {
	if r == nil || r.production == nil {
		return r
	}
	return r.production
}

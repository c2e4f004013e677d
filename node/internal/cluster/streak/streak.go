package streak

import (
	"cmp"
	"slices"
	"time"
)

// Limits of streaks.
const (
	Window      = 10 * time.Minute // how long a failure or a success counts
	Threshold   = 3                // failures in a row that need attention
	MaxFailures = 16               // kept in a streak
	MaxStreaks  = 256              // kept by a node
)

// Kind is a kind of operation. Nodes exchange its values.
type Kind uint8

// The kinds of operations.
const (
	Handoff Kind = iota + 1
	Attempt
	Submission
	Request // a request whose token or role was rejected; its successes are not recorded
)

// Key identifies a streak.
type Key struct {
	Kind    Kind   `json:"kind"`
	Fleet   string `json:"fleet,omitempty"`
	Subject string `json:"subject"` // a capability; empty for a Request
}

// Failure is one failed operation.
type Failure struct {
	Millis int64  `json:"at_ms"` // ledger time
	Task   string `json:"task,omitempty"`
	Serial uint64 `json:"serial"`          // with Task, it identifies the failure; the number of a refused handoff
	Cause  string `json:"cause,omitempty"` // empty if it is stored with the task
	Final  bool   `json:"final,omitempty"` // the cluster does not try again
}

// Streak holds the last success of an operation, and the failures since then.
type Streak struct {
	Key
	SuccessMillis int64     `json:"success_ms,omitempty"` // 0: none within the Window
	Failures      []Failure `json:"failures,omitempty"`   // oldest first
}

// Failing reports whether the streak needs attention.
func (s *Streak) Failing() bool {
	final := slices.ContainsFunc(s.Failures, func(f Failure) bool { return f.Final })
	return len(s.Failures) >= Threshold || final && s.SuccessMillis == 0
}

// Commonest returns the newest failure with the commonest cause. The function pattern groups similar causes.
func (s *Streak) Commonest(pattern func(cause string) string) (example Failure) {
	counts, most := map[string]int{}, 0
	for _, f := range s.Failures {
		group := pattern(f.Cause)
		counts[group]++
		if counts[group] >= most {
			most = counts[group]
			example = f
		}
	}
	return example
}

// Merge combines the reports of several nodes. It returns the failing streaks by kind, the longest first.
func Merge(reports []Streak) (failing []Streak) {
	sums := map[Key]*Streak{}
	for _, part := range reports {
		sum := sums[part.Key]
		if sum == nil {
			sum = &Streak{Key: part.Key}
			sums[part.Key] = sum
		}
		sum.SuccessMillis = max(sum.SuccessMillis, part.SuccessMillis)
		for _, f := range part.Failures {
			sum.Failures = addFailure(sum.Failures, f)
		}
	}
	for _, s := range sums {
		s.Failures = slices.DeleteFunc(s.Failures, func(f Failure) bool { return f.Millis < s.SuccessMillis })
		if s.Failing() {
			failing = append(failing, *s)
		}
	}
	slices.SortFunc(failing, func(a, b Streak) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), len(b.Failures)-len(a.Failures), cmp.Compare(a.Fleet, b.Fleet), cmp.Compare(a.Subject, b.Subject))
	})
	return failing
}

// addFailure inserts f by its time unless the list has it, and drops the oldest failure of a full list.
func addFailure(list []Failure, f Failure) []Failure {
	if slices.ContainsFunc(list, func(known Failure) bool { return known.Task == f.Task && known.Serial == f.Serial }) {
		return list
	}
	i := len(list)
	for i > 0 && list[i-1].Millis > f.Millis {
		i--
	}
	list = slices.Insert(list, i, f)
	return slices.Delete(list, 0, max(len(list)-MaxFailures, 0))
}

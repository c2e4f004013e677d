package sched

import "strings"

// labelMark encloses the comma-separated labels that may follow a guard.
const labelMark = "\x1d"

// Labeled is like [Guarded], and adds labels. A worker capability matches a class with the same
// guard if it has every label of the class. A label must not be empty, nor contain a comma or a
// control character.
func Labeled(guard byte, labels []string, capability string) string {
	if len(labels) == 0 {
		return Guarded(guard, capability)
	}
	return Guarded(guard, labelMark+strings.Join(labels, ",")+labelMark+capability)
}

// cutGuard splits a guarded capability into its labels and the plain capability.
func cutGuard(guarded string) (labels, capability string) {
	if rest, ok := strings.CutPrefix(guarded[1:], labelMark); ok {
		labels, capability, _ = strings.Cut(rest, labelMark)
		return labels, capability
	}
	return "", guarded[1:]
}

// hasLabels reports whether every label in need is also in has.
func hasLabels(has, need string) bool {
	for need != "" {
		var label string
		label, need, _ = strings.Cut(need, ",")
		found := false
		for rest := has; rest != "" && !found; {
			var x string
			x, rest, _ = strings.Cut(rest, ",")
			found = x == label
		}
		if !found {
			return false
		}
	}
	return true
}

package ledger

// SameActor reports whether two names refer to the same person or agent. It ignores ASCII case. An
// unnamed agent acts as user@host, so "user" matches "user@host". The same user on two different
// hosts does not match.
func SameActor(a, b string) bool {
	if len(a) > len(b) {
		a, b = b, a
	}
	for i := range len(a) {
		if lowerASCII(a[i]) != lowerASCII(b[i]) || a[i] == '@' && len(a) < len(b) {
			return false
		}
	}
	return len(a) == len(b) || a != "" && b[len(a)] == '@'
}

// lowerASCII lower-cases ASCII letters only. Unicode tables change between Go releases, and
// replicas must agree.
func lowerASCII(c byte) byte {
	if c >= 'A' && c <= 'Z' {
		return c + 'a' - 'A'
	}
	return c
}

// same is SameActor, except that format 1 compares names exactly.
func (t *Tasks) same(a, b string) bool {
	return a == b || t.journal.rules >= Format2 && SameActor(a, b)
}

// approvedBy reports whether the named actor approved the task.
func (t *Tasks) approvedBy(e *entry, name string) bool {
	for i := range e.x.Approvals {
		if t.same(e.x.Approvals[i].By, name) {
			return true
		}
	}
	return false
}

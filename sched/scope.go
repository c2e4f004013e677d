package sched

import "strings"

// The markers that separate a capability from its scope.
const (
	openScope      = "\x1f"
	exclusiveScope = "\x1e"
)

// Scoped appends a scope, such as the name of a tenant, to a capability. A worker capability with a
// scope matches only classes of that scope. One without a scope matches all classes except those
// made by [Exclusive]. Neither argument may contain control characters, other than a guard.
func Scoped(capability, scope string) string { return capability + openScope + scope }

// Exclusive is like [Scoped] for a class that only worker capabilities with that scope match.
func Exclusive(capability, scope string) string { return capability + exclusiveScope + scope }

// CutScope undoes [Scoped] and [Exclusive]. The scope is empty if name has none.
func CutScope(name string) (capability, scope string, exclusive bool) {
	if i := strings.IndexByte(name, openScope[0]); i > 0 {
		return name[:i], name[i+1:], false
	}
	if i := strings.IndexByte(name, exclusiveScope[0]); i > 0 {
		return name[:i], name[i+1:], true
	}
	return name, "", false
}

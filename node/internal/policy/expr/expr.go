package expr

import "strings"

// Limits of an expression. One unit of cost is about one simple operation, or 100 ns. Compile rejects
// an expression that may exceed MaxCost even on the smallest inputs. An evaluation that exceeds it is
// aborted.
const (
	MaxBytes = 4096
	MaxCost  = 1_000_000
)

// Use describes how an expression uses one field. CEL treats values of different types as unequal and an
// absent field as a false has(), so a caller that must fail closed checks the fields before it evaluates.
type Use struct {
	Path     []string // the variable, then the keys
	Tested   bool     // the expression tests whether the field is present
	AnyType  bool     // the expression inspects the field's type itself
	Literals []any    // the strings, numbers and booleans that the field is compared with
}

// FirstLines returns the first n lines of s.
func FirstLines(s string, n int) string {
	lines := strings.Split(strings.TrimSpace(s), "\n")
	return strings.Join(lines[:min(n, len(lines))], "\n")
}

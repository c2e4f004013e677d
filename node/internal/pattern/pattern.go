package pattern

import (
	"fmt"
	"strings"
	"unicode"
)

// Any is the wildcard.
const Any = "*"

// Match reports whether name matches pattern. It matches each literal part of the pattern at its leftmost
// occurrence in name, so it never backtracks.
func Match(pattern, name string) bool {
	part, pattern, more := strings.Cut(pattern, Any)
	if !more {
		return part == name
	}
	name, ok := strings.CutPrefix(name, part)
	for ok {
		if part, pattern, more = strings.Cut(pattern, Any); !more {
			return strings.HasSuffix(name, part)
		}
		_, name, ok = strings.Cut(name, part)
	}
	return false
}

// Grants reports whether a capability pattern matches an action and target, without stripping qualifiers.
func Grants(pattern, action, target string) bool {
	a, t, _ := strings.Cut(pattern, ":")
	return Match(a, action) && Match(t, target)
}

// Covers is like Grants, but a pattern that matches an action also matches the action's qualified forms. For
// example, deploy covers deploy@small.
func Covers(pattern, action, target string) bool {
	a, t, _ := strings.Cut(pattern, ":")
	return (Match(a, action) || a != "" && strings.Contains(action, "@") && Match(a+"@*", action)) && Match(t, target)
}

// Has reports whether s contains a wildcard.
func Has(s string) bool { return strings.Contains(s, Any) }

// Partial reports whether a name combines a wildcard with other text.
func Partial(name string) bool { return name != Any && Has(name) }

// PartialCapability reports whether the action or the target of a capability is [Partial].
func PartialCapability(capability string) bool {
	action, target, _ := strings.Cut(capability, ":")
	return Partial(action) || Partial(target)
}

// CheckCapability returns an error if a capability pattern is malformed or cannot match a task.
func CheckCapability(pattern string) error {
	action, target, _ := strings.Cut(pattern, ":")
	switch {
	case action == "" || target == "":
		return fmt.Errorf("pattern %.80q is not ACTION:TARGET; use * to match any action or target", pattern)
	case action != strings.TrimSpace(action) || target != strings.TrimSpace(target) || strings.ContainsFunc(pattern, unicode.IsControl):
		return fmt.Errorf("pattern %.80q matches nothing; remove control characters and the spaces around the action and target", pattern)
	}
	return nil
}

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

// Covers reports whether a restriction's capability pattern applies to an action and target. Unlike Grants, it
// compares [Normal] forms, and a pattern that matches an action also matches the action's qualified forms. For
// example, deploy covers Deploy and deploy@small.
func Covers(pattern, action, target string) bool {
	a, t, _ := strings.Cut(pattern, ":")
	return (Match(t, target) || Match(Normal(t), Normal(target))) && (coversAction(a, action) || coversAction(normalAction(a), normalAction(action)))
}

func coversAction(pattern, action string) bool {
	return Match(pattern, action) || pattern != "" && strings.Contains(action, "@") && Match(pattern+"@*", action)
}

// normalAction applies Normal to an action and to each of its qualifiers.
func normalAction(action string) string {
	if action = Normal(action); !strings.Contains(action, "@") || !strings.ContainsFunc(action, unicode.IsSpace) {
		return action
	}
	parts := strings.Split(action, "@")
	for i := range parts {
		parts[i] = strings.TrimSpace(parts[i])
	}
	return strings.Join(parts, "@")
}

// Normal returns the form in which restrictions compare a name: case-folded and without surrounding space. It
// does not allocate for a lowercase ASCII name.
func Normal(name string) string {
	return strings.Map(func(r rune) rune { return unicode.ToLower(unicode.ToUpper(r)) }, strings.TrimSpace(name))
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

package ledger

import "strings"

// An action may name a blueprint as a qualifier: deploy@small is the action deploy, limited to
// agents with the blueprint small. Restrictions (rules, gates, certificate requirements) and
// filters therefore also match the qualified forms. Grants, such as auto-approval,
// compare the action exactly, so they never extend to an unlisted variant.

// ActionCovers reports whether action is name, or name followed by qualifiers.
func ActionCovers(name, action string) bool {
	rest, ok := strings.CutPrefix(action, name)
	return ok && (rest == "" || name != "" && rest[0] == '@')
}

// CoveringActions returns the less qualified forms of action, most specific first: without its
// last qualifier, which is how the agent registered it, and without any. It returns nil for a
// plain action. A leading @ is part of the name.
func CoveringActions(action string) []string {
	last := strings.LastIndexByte(action, '@')
	if last <= 0 {
		return nil
	}
	if first := 1 + strings.IndexByte(action[1:], '@'); first < last {
		return []string{action[:last], action[:first]}
	}
	return []string{action[:last]}
}

package compliance

import (
	"fmt"
	"slices"
	"strings"
)

// NormalVerb returns a verb in the form in which triggers compare it.
func NormalVerb(action, target string) string { return normalize(action) + ":" + normalize(target) }

// Names reports whether a trigger has exactly this normal verb.
func (p *Pack) Names(verb string) bool {
	return slices.ContainsFunc(p.Rules, func(r Rule) bool { return slices.Contains(r.Trigger.verbs, verb) })
}

// NonTools describes the verbs that name a resource or a prompt of an MCP server. servers has the names of the MCP
// credentials, and prompts the normal verbs of known prompts, which cannot be told from tools by their form.
func (p *Pack) NonTools(servers, prompts []string) (list []string) {
	for i := range p.Rules {
		r := &p.Rules[i]
		for _, verb := range r.Trigger.Verbs {
			action, target, _ := strings.Cut(verb, ":")
			isServer := slices.ContainsFunc(servers, func(name string) bool { return normalize(name) == normalize(action) })
			if isServer && (isURIOrMethod(normalize(target)) || slices.Contains(prompts, NormalVerb(action, target))) {
				list = append(list, fmt.Sprintf("rule %s of %s names %s", r.ID, p.Name(), verb))
			}
		}
	}
	return list
}

func isURIOrMethod(target string) bool {
	family, _, hasSlash := strings.Cut(target, "/")
	return strings.Contains(target, ":") || hasSlash && slices.Contains([]string{"resources", "resource", "prompts", "prompt"}, family)
}

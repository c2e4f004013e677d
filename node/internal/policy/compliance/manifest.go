package compliance

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/internal/pattern"
)

// manifest is a fleet's compliance manifest in the Works With Agents format. It declares data
// residency and human approval requirements.
type manifest struct {
	ID          string `yaml:"manifest_id"`
	Version     string `yaml:"version"`
	Fleet       string `yaml:"fleet_id"`
	Generated   string `yaml:"generated_at"`
	Audit       string `yaml:"audit_level"`
	Sovereignty struct {
		Allowed   any                     `yaml:"allowed_regions"`
		Forbidden []string                `yaml:"forbidden_regions"`
		Boundary  map[string]dataBoundary `yaml:"data_classification_boundary"`
	} `yaml:"data_sovereignty"`
	People struct {
		Enabled  bool            `yaml:"enabled"`
		Triggers []approvalEntry `yaml:"triggers"`
		Free     []approvalEntry `yaml:"auto_approve"`
	} `yaml:"human_in_the_loop"`
	Regulations []struct {
		ID           string `yaml:"id"`
		Mandatory    bool   `yaml:"mandatory"`
		Jurisdiction string `yaml:"jurisdiction"`
	} `yaml:"regulations"`
}

// dataBoundary restricts the location of one data class.
type dataBoundary struct {
	Allowed any  `yaml:"allowed_regions"` // a list, or "*"
	OnPrem  bool `yaml:"requires_on_prem"`
}

// approvalEntry describes an action that requires human approval or is exempt from it.
type approvalEntry struct {
	Action          string   `yaml:"action"`
	Classifications []string `yaml:"data_classification"`
	Approvers       int      `yaml:"required_approvers"`
	Timeout         int      `yaml:"timeout_seconds"` // ignored; the task's deadline limits the wait
	From            *float64 `yaml:"threshold_usd"`
	Most            *float64 `yaml:"max_cost_usd"`
	Legal           bool     `yaml:"legal_required"`
}

// regions parses a list of regions. The result everywhere is true if the list is absent or contains "*".
func regions(v any) (list []string, everywhere bool, err error) {
	switch x := v.(type) {
	case nil:
		return nil, true, nil
	case string:
		if x == "*" {
			return nil, true, nil
		}
		return []string{x}, false, nil
	case []any:
		for _, r := range x {
			s, ok := r.(string)
			if !ok {
				return nil, false, fmt.Errorf("region %v is not a string", r)
			}
			everywhere = everywhere || s == "*"
			list = append(list, s)
		}
		return list, everywhere, nil
	}
	return nil, false, fmt.Errorf("regions have type %T; want a list", v)
}

// into converts the manifest to rules in p: regions first, then data classes, then approvals.
func (m *manifest) into(p *Pack) error {
	p.ID, p.Version, p.Title = strings.ToLower(m.ID), m.Version, "Compliance manifest of fleet "+cmp.Or(m.Fleet, "any")
	if !slices.Contains([]string{"log", "hash", "full-replay"}, m.Audit) {
		return fmt.Errorf("audit_level %q: want log, hash or full-replay", m.Audit)
	}
	home, everywhere, err := regions(m.Sovereignty.Allowed)
	if err != nil {
		return err
	}
	at := "" // default region for a task that names none
	if len(home) > 0 {
		at = home[0]
	}
	places := []string{"input.region", "input.destination_region"}
	p.add("region", places, "data is restricted to "+or(home, everywhere)+" only", Trigger{Verbs: []string{"*:*"}}, func(task map[string]any) (bool, string) {
		r := regionOf(task, at)
		return (everywhere || has(home, r)) && !has(m.Sovereignty.Forbidden, r), "the region is " + r
	})
	for i, class := range slices.Sorted(maps.Keys(m.Sovereignty.Boundary)) {
		b := m.Sovereignty.Boundary[class]
		list, anywhere, err := regions(b.Allowed)
		if err != nil {
			return fmt.Errorf("class %s: %w", class, err)
		}
		says := class + " data must stay in " + or(list, anywhere)
		if b.OnPrem {
			says += ", on premises (is_on_prem: true)"
		}
		reads := places
		if b.OnPrem {
			reads = append(slices.Clone(places), "input.is_on_prem")
		}
		id := "class-" + class
		if !nameForm.MatchString(id) { // for example, PHI
			id = ruleID("class", i, class)
		}
		p.add(id, reads, says, Trigger{Classifications: []string{class}}, func(task map[string]any) (bool, string) {
			r := regionOf(task, at)
			there, _ := find(task, "is_on_prem", "on_prem", "on_prem_only")
			return (anywhere || has(list, r)) && (!b.OnPrem || there == true), fmt.Sprintf("the region is %s, on premises %t", r, there == true)
		})
	}
	if m.People.Enabled {
		return m.addApprovalRules(p)
	}
	return nil
}

// addApprovalRules adds the human approval rules.
func (m *manifest) addApprovalRules(p *Pack) error {
	for i, t := range m.People.Triggers {
		if t.Action == "" {
			return fmt.Errorf("human_in_the_loop: trigger %d has no action", i+1)
		}
		says := "human approval is required for " + t.Action
		if t.From != nil {
			says += fmt.Sprintf(" at %g USD or more (cost_usd)", *t.From)
		}
		if t.Legal {
			says += "; one approver must be from the legal department"
		}
		var reads []string
		if t.From != nil || slices.ContainsFunc(m.People.Free, func(f approvalEntry) bool { return f.Most != nil && f.Action == t.Action }) {
			reads = []string{"input.cost_usd"}
		}
		r := p.add(ruleID("people", i, t.Action), reads, says,
			Trigger{Verbs: []string{verb(t.Action)}, Classifications: t.Classifications}, func(task map[string]any) (bool, string) {
				cost, known := costOf(task)
				return m.autoApproved(task) || t.From != nil && known && cost < *t.From, "no approval has been requested"
			})
		r.Effect, r.Approvers = RequireApproval, max(t.Approvers, 1)
	}
	for i, t := range m.People.Free {
		if t.Action == "" {
			return fmt.Errorf("human_in_the_loop: auto_approve %d has no action", i+1)
		}
		if !prefixOnly(verb(t.Action)) {
			p.ignored = append(p.ignored, t.Action)
		}
	}
	p.autoApproved = m.autoApproved
	return nil
}

// autoApproved reports whether the task matches an auto-approval entry.
func (m *manifest) autoApproved(task map[string]any) bool {
	action, target, class := subjectOf(task)
	return slices.ContainsFunc(m.People.Free, func(t approvalEntry) bool {
		cost, known := costOf(task)
		fits := Trigger{Verbs: []string{verb(t.Action)}, Classifications: t.Classifications}
		return prefixOnly(fits.Verbs[0]) && fits.matches(pattern.Grants, action, target, class) && (t.Most == nil || known && cost <= *t.Most)
	})
}

// maxOfName limits the length of the name embedded in a generated rule ID.
const maxOfName = 40

// ruleID generates a valid rule ID from a manifest entry's kind, position and name.
func ruleID(kind string, at int, name string) string {
	name = notWord.ReplaceAllString(strings.ToLower(name), "-")
	return fmt.Sprintf("%s-%d-%s", kind, at+1, name[:min(len(name), maxOfName)])
}

func verb(action string) string {
	if strings.Contains(action, ":") {
		return action
	}
	return action + ":*"
}

// add appends a rule whose only validation is the function test.
func (p *Pack) add(id string, reads []string, says string, on Trigger, test func(map[string]any) (bool, string)) *Rule {
	p.Rules = append(p.Rules, Rule{ID: id, Message: says, Trigger: on, Validations: []Validation{{Message: says, test: test, reads: reads}}})
	return &p.Rules[len(p.Rules)-1]
}

// find looks up a field in an intent's input, then in its context.
func find(task map[string]any, names ...string) (any, bool) {
	for _, name := range names {
		for _, at := range []string{"input.", "context.", "context.parameters."} {
			if v, ok := lookup(task, at+name); ok {
				return v, true
			}
		}
	}
	return nil, false
}

func regionOf(task map[string]any, home string) string {
	if v, ok := find(task, "region", "destination_region"); ok {
		return fmt.Sprint(v)
	}
	return home
}

func costOf(task map[string]any) (float64, bool) {
	v, _ := find(task, "cost_usd", "amount_usd", "estimated_cost_usd")
	return number(v)
}

func has(list []string, name string) bool {
	return slices.ContainsFunc(list, func(s string) bool { return strings.EqualFold(s, name) })
}

func or(list []string, everywhere bool) string {
	if everywhere {
		return "any region"
	}
	return strings.Join(list, " or ")
}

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
	ID          string   `yaml:"manifest_id"`
	Version     string   `yaml:"version"`
	Fleet       string   `yaml:"fleet_id"`
	Generated   string   `yaml:"generated_at"`
	Audit       string   `yaml:"audit_level"`
	Classes     []string `yaml:"data_classes"` // an extension; see Pack.Classes
	Sovereignty struct {
		Allowed   any                     `yaml:"allowed_regions"`
		Forbidden []string                `yaml:"forbidden_regions"`
		Boundary  map[string]dataBoundary `yaml:"data_classification_boundary"`
	} `yaml:"data_sovereignty"`
	People struct {
		Enabled  *bool           `yaml:"enabled"` // if absent, the triggers apply
		Triggers []approvalEntry `yaml:"triggers"`
		Free     []approvalEntry `yaml:"auto_approve"`
	} `yaml:"human_in_the_loop"`
	Regulations []Regulation `yaml:"regulations"`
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
	p.Classes = m.Classes
	p.regulations = m.Regulations
	if len(m.Sovereignty.Boundary) > 0 {
		p.implied = standardClasses
	}
	forbidden := m.Sovereignty.Forbidden
	p.add("region", regionFields, "data is restricted to "+or(home, everywhere)+" only", Trigger{Verbs: []string{"*:*"}}, func(task map[string]any) finding {
		if everywhere && len(forbidden) == 0 {
			return passed
		}
		return p.checkRegions(task, at, func(r string) bool {
			return !has(forbidden, r) && (has(home, r) || everywhere && !within(forbidden, r))
		})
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
		reads := regionFields
		if b.OnPrem {
			reads = slices.Concat(regionFields, onPremFields)
		}
		id := "class-" + class
		if !nameForm.MatchString(id) { // for example, PHI
			id = ruleID("class", i, class)
		}
		p.add(id, reads, says, Trigger{Classifications: []string{class}}, func(task map[string]any) finding {
			f := passed
			if !anywhere {
				f = p.checkRegions(task, at, func(r string) bool { return has(list, r) })
			}
			if f.ok && b.OnPrem {
				return p.checkOnPrem(task)
			}
			return f
		})
	}
	if m.People.Enabled == nil || *m.People.Enabled {
		return m.addApprovalRules(p)
	}
	return nil
}

// addApprovalRules adds the human approval rules.
func (m *manifest) addApprovalRules(p *Pack) error {
	// Earlier releases ignored the whole section if enabled was absent. Such a stored manifest must still parse, and
	// must not begin to waive the approval of exactly_once tasks.
	implicit := m.People.Enabled == nil
	p.extended = implicit && len(m.People.Triggers) > 0
	for i, t := range m.People.Triggers {
		var err error
		if action, target, _ := strings.Cut(verb(t.Action), ":"); t.Action == "" {
			err = fmt.Errorf("human_in_the_loop: trigger %d has no action", i+1)
		} else if action == "" || target == "" || slices.Contains(t.Classifications, "") || t.Approvers > MaxApprovers || len(t.Action) > MaxTextBytes/2 && implicit {
			err = fmt.Errorf("human_in_the_loop: trigger %d: want an action or action:target, no empty data class, and 1 to %d approvers", i+1, MaxApprovers)
		}
		if err != nil && !implicit {
			return err
		} else if err != nil {
			p.flaws = append(p.flaws, err)
			continue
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
			reads = costFields
		}
		r := p.add(ruleID("people", i, t.Action), reads, says,
			Trigger{Verbs: []string{verb(t.Action)}, Classifications: t.Classifications}, func(task map[string]any) finding {
				cost, f := p.costOf(task)
				switch {
				case m.autoApproved(p, task) || t.From != nil && f.ok && cost < *t.From:
					return passed
				case reads != nil && f.malformed:
					return f
				}
				return finding{why: "no approval has been requested"}
			})
		r.Effect, r.Approvers = RequireApproval, max(t.Approvers, 1)
	}
	if implicit {
		return nil
	}
	for i, t := range m.People.Free {
		if t.Action == "" {
			return fmt.Errorf("human_in_the_loop: auto_approve %d has no action", i+1)
		}
		if !prefixOnly(verb(t.Action)) {
			p.ignored = append(p.ignored, t.Action)
		}
	}
	p.autoApproved = func(task map[string]any) bool { return m.autoApproved(p, task) }
	return nil
}

// autoApproved reports whether the task matches an auto-approval entry.
func (m *manifest) autoApproved(p *Pack, task map[string]any) bool {
	action, target, class := subjectOf(task)
	return slices.ContainsFunc(m.People.Free, func(t approvalEntry) bool {
		if v := verb(t.Action); t.Action == "" || !prefixOnly(v) || action != "" && !pattern.Grants(v, action, target) {
			return false
		}
		if len(t.Classifications) > 0 && !slices.ContainsFunc(t.Classifications, func(c string) bool { return fold(c) == fold(class) }) {
			return false
		}
		if t.Most == nil {
			return true
		}
		cost, f := p.costOf(task)
		return f.ok && cost <= *t.Most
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
func (p *Pack) add(id string, reads []string, says string, on Trigger, test func(map[string]any) finding) *Rule {
	p.Rules = append(p.Rules, Rule{ID: id, Message: says, Trigger: on, Validations: []Validation{{Message: says, test: test, reads: reads}}})
	return &p.Rules[len(p.Rules)-1]
}

// The fields of a task that a manifest reads. Each may also be in the task's context, or in its parameters there.
var (
	regionFields = []string{"input.region", "input.destination_region"}
	onPremFields = []string{"input.is_on_prem", "input.on_prem", "input.on_prem_only"}
	costFields   = []string{"input.cost_usd", "input.amount_usd", "input.estimated_cost_usd"}
)

// findAll returns the value of each of the fields in each location. All values must have the type of like.
func (p *Pack) findAll(task map[string]any, fields []string, like any) (values []any, _ finding) {
	for _, name := range fields {
		key := strings.TrimPrefix(name, "input.")
		for _, path := range [][]string{{"input", key}, {"context", key}, {"context", "parameters", key}} {
			f := p.known.read(task, path)
			if f.ok && f.value != nil {
				at := strings.Join(path, ".")
				if f.finding = checkType(at, f.value, []any{like}); f.ok && isEmpty(f.value) {
					f.finding = malformed("%s is empty", at)
				}
				values = append(values, f.value)
			}
			if !f.ok {
				return nil, f.finding
			}
		}
	}
	return values, passed
}

// checkRegions requires that every region of the task is allowed. A task that names none is in the region home.
func (p *Pack) checkRegions(task map[string]any, home string, allowed func(string) bool) finding {
	values, f := p.findAll(task, regionFields, "")
	if f.ok && len(values) == 0 {
		values = []any{home}
	}
	for _, r := range values {
		if !allowed(r.(string)) {
			return finding{why: fmt.Sprintf("the region is %.64s", r)}
		}
	}
	return f
}

func (p *Pack) checkOnPrem(task map[string]any) finding {
	values, f := p.findAll(task, onPremFields, true)
	if f.ok && (len(values) == 0 || slices.Contains(values, any(false))) {
		return finding{why: "the task is not on premises"}
	}
	return f
}

// costOf returns the highest of the task's costs. The finding is not ok if the cost is unknown.
func (p *Pack) costOf(task map[string]any) (highest float64, _ finding) {
	values, f := p.findAll(task, costFields, 0)
	for _, v := range values {
		cost, _ := number(v)
		if cost < 0 {
			return 0, malformed("a cost or amount is negative")
		}
		highest = max(highest, cost)
	}
	f.ok = len(values) > 0
	return highest, f
}

func has(list []string, region string) bool {
	region = normalize(region)
	return slices.ContainsFunc(list, func(s string) bool { return normalize(s) == region })
}

// within reports whether a region is a part of a listed one, as us-east-1 is of us.
func within(list []string, region string) bool {
	region = normalize(region)
	return slices.ContainsFunc(list, func(s string) bool { return strings.HasPrefix(region, normalize(s)+"_") })
}

func or(list []string, everywhere bool) string {
	if everywhere {
		return "any region"
	}
	return strings.Join(list, " or ")
}

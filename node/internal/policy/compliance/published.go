package compliance

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// publishedPack is a rule pack in the format published by Works With Agents.
type publishedPack struct {
	Format     string          `yaml:"compliance_version"`
	Regulation string          `yaml:"regulation"`
	Version    string          `yaml:"version"`
	Domain     string          `yaml:"domain"`
	Classes    []string        `yaml:"data_classes"` // an extension; see Pack.Classes
	Rules      []PublishedRule `yaml:"rules"`
}

// PublishedRule is a rule in the published format.
type PublishedRule struct {
	ID          string           `yaml:"id" json:"id"`
	Name        string           `yaml:"name" json:"name,omitempty"`
	Description string           `yaml:"description" json:"description,omitempty"`
	Severity    string           `yaml:"severity" json:"severity,omitempty"`
	Trigger     PublishedTrigger `yaml:"trigger" json:"trigger"`
	Validation  []PublishedCheck `yaml:"validation" json:"validation"`
	Evidence    []Proof          `yaml:"evidence" json:"evidence"`
}

// PublishedTrigger selects the intents that a published rule applies to. An empty trigger matches
// all.
type PublishedTrigger struct {
	Events          []string `yaml:"events" json:"events,omitempty"` // actions, without their targets
	Classifications []string `yaml:"data_classification" json:"data_classification,omitempty"`
}

// PublishedCheck is a condition in the published format: a field, an operator and a value.
type PublishedCheck struct {
	Field    string `yaml:"field" json:"field"`
	Operator string `yaml:"operator" json:"operator"`
	Value    any    `yaml:"value" json:"value,omitempty"`
	Message  string `yaml:"message" json:"message,omitempty"`
}

// Proof describes a piece of evidence that an auditor needs.
type Proof struct {
	Type        string `yaml:"type" json:"type"`
	Description string `yaml:"description" json:"description,omitempty"`
}

// levels maps the published guarantee names to the native ones.
var levels = map[string]string{"atp-1": "best_effort", "atp-2": "at_least_once", "atp-3": "exactly_once"}

// Level returns the native name of a guarantee, given its native or published name.
func Level(name string) string {
	name = strings.ToLower(name)
	return cmp.Or(levels[name], name)
}

var notWord = regexp.MustCompile(`[^a-z0-9]+`)

// into converts the pack to native rules in p.
func (x *publishedPack) into(p *Pack) error {
	p.ID = strings.Trim(notWord.ReplaceAllString(strings.ToLower(x.Regulation), "-"), "-")
	p.Version, p.Title, p.Regulation, p.Classes = x.Version, x.Regulation, x.Regulation, x.Classes
	var errs []error
	for _, r := range x.Rules {
		own, err := r.toNative(x.Regulation)
		if err != nil {
			errs = append(errs, fmt.Errorf("rule %s: %w", r.ID, err))
		}
		for i, c := range r.Validation {
			if err := c.flaw(&own.Validations[i]); err != nil {
				p.flaws = append(p.flaws, fmt.Errorf("rule %s: field %q: %w", r.ID, c.Field, err))
			}
		}
		p.Rules = append(p.Rules, own)
	}
	return errors.Join(errs...)
}

// severities maps published severities to native ones.
var severities = map[string]Severity{"": Critical, "high": Critical, "medium": Warning, "low": Warning, "info": Warning}

func (r *PublishedRule) toNative(regulation string) (Rule, error) {
	severity, ok := severities[r.Severity]
	if !ok {
		severity = Severity(r.Severity)
	}
	out := Rule{ID: r.ID, Title: r.Name, Reference: strings.TrimSpace(regulation + " " + r.ID), Severity: severity, Trigger: Trigger{Classifications: r.Trigger.Classifications},
		Message: cmp.Or(r.Description, r.Name, r.ID), Required: r.Evidence, every: true}
	for _, e := range r.Trigger.Events {
		if !strings.Contains(e, ":") {
			e += ":*"
		}
		out.Trigger.Verbs = append(out.Trigger.Verbs, e)
	}
	if len(r.Trigger.Events)+len(r.Trigger.Classifications) == 0 {
		out.Trigger.Verbs = []string{"*:*"}
	}
	var errs []error
	for i := range r.Validation {
		v, err := r.Validation[i].toNative()
		if err != nil {
			errs = append(errs, fmt.Errorf("field %q: %w", r.Validation[i].Field, err))
		}
		if severity == Warning {
			v.effect = ""
		}
		out.Validations = append(out.Validations, v)
	}
	return out, errors.Join(errs...)
}

// toNative converts the check to a native validation. Checks on the guarantee level and on sign-off do
// not reject the intent; they raise the level or require approval.
func (c *PublishedCheck) toNative() (Validation, error) {
	v := Validation{Field: strings.TrimPrefix(c.Field, "action."), Message: c.Message}
	if v.Field == "" {
		return v, errors.New("the field name is required")
	}
	if err := c.compare(&v); err != nil {
		return v, err
	}
	switch v.Field {
	case "guarantee_level", "guarantee":
		v.Field, v.paths = "guarantee", []string{"guarantee"}
		level := func(x any) any {
			if s, ok := x.(string); ok {
				return Level(s)
			}
			return x
		}
		for _, list := range [][]any{v.In, v.NotIn} {
			for i := range list {
				list[i] = level(list[i])
			}
		}
		if s, ok := level(v.Equals).(string); ok {
			if v.Equals = s; levelRank(s) > 0 {
				v.effect, v.level = RaiseLevel, s
			}
		}
	case "verb":
		// A published action's verb has no target, whereas a task's verb is action:target.
		if c.Field == "action.verb" && !strings.Contains(fmt.Sprint(c.Value), ":") {
			v.Field = "action"
		}
		v.paths = []string{v.Field}
	case "compliance.sign_off_required":
		if v.Equals == true {
			v.Field, v.paths, v.Equals, v.GreaterThan = "approvers", []string{"approvers"}, nil, 0.0
			v.effect, v.approvers = RequireApproval, 1
		}
	default:
		v.paths = pathsOf(v.Field)
	}
	return v, nil
}

// flaw returns an error if the check, converted to v, does not test what it appears to test.
func (c *PublishedCheck) flaw(v *Validation) error {
	if _, isBool := c.Value.(bool); c.Operator == "exists" && c.Value != nil && !isBool {
		return errors.New("exists needs the value true or false, without quotes")
	}
	root, _, _ := strings.Cut(v.Field, ".")
	names := append([]string{"parameters", "compliance", "guarantee_level"}, roots...)
	if !v.allowsAbsence() || slices.Contains(names, root) {
		return nil
	}
	for _, name := range names {
		if fold(name) == fold(root) || isTypo(fold(name), fold(root)) {
			return fmt.Errorf("%q looks like a misspelling of %q; for a field of the input, write parameters.%s", root, name, v.Field)
		}
	}
	return nil
}

// compare sets v's operator and operand.
func (c *PublishedCheck) compare(v *Validation) error {
	list, isList := c.Value.([]any)
	_, isNumber := number(c.Value)
	switch c.Operator {
	case "exists":
		yes := c.Value != false
		v.Exists = &yes
		return nil
	case "equals":
		if v.Equals = c.Value; c.Value == nil {
			return errors.New("equals needs a value")
		}
		return nil
	case "in", "not_in":
		if !isList {
			return fmt.Errorf("%s needs a list", c.Operator)
		}
		if list = slices.Clone(list); c.Operator == "in" {
			v.In = list
		} else {
			v.NotIn = list
		}
		return nil
	case "greater_than", "less_than":
		if !isNumber {
			return fmt.Errorf("%s needs a number", c.Operator)
		}
		if c.Operator == "less_than" {
			v.LessThan = c.Value
		} else {
			v.GreaterThan = c.Value
		}
		return nil
	}
	return fmt.Errorf("unknown operator %q: want equals, exists, in, not_in, greater_than or less_than", c.Operator)
}

// pathsOf returns the candidate locations of a published field in an intent, most likely first. A
// published action's parameters map to the task's input, and its other fields to the context.
func pathsOf(field string) []string {
	root, rest, _ := strings.Cut(field, ".")
	switch {
	case field == "compliance.audit_trail_id":
		return []string{"recorded", "context." + field}
	case root == "parameters":
		return []string{"input." + rest, "context." + field}
	case root == "compliance":
		paths := []string{"context." + field, "input." + field, "context." + rest, "input." + rest}
		if rest == "data_classification" || rest == "regulation_refs" {
			paths = append([]string{rest}, paths...)
		}
		return paths
	case knownField(field):
		return []string{field}
	}
	return []string{"context." + field, "input." + field}
}

// inheritParameters makes the parameters of an action document the defaults of its rollback, whose context is that
// document. A rollback's own parameters rarely repeat those that a rule reads, such as the region.
func inheritParameters(task map[string]any) {
	context, _ := task["context"].(map[string]any)
	call, _ := context["action"].(map[string]any)
	parameters, _ := call["parameters"].(map[string]any)
	input, _ := task["input"].(map[string]any)
	if len(parameters) == 0 || context["parameters"] != nil {
		return
	}
	inherited := maps.Clone(parameters)
	maps.DeleteFunc(inherited, func(key string, _ any) bool {
		_, own := input[key]
		return own
	})
	if len(inherited) > 0 {
		context["parameters"] = inherited
	}
}

// Published converts a rule to the Works With Agents format. An expression becomes a check with the
// operator "cel".
func (r *Rule) Published() PublishedRule {
	out := PublishedRule{ID: r.ID, Name: r.Title, Description: r.Message, Severity: string(r.Severity), Evidence: slices.Clone(r.Required),
		Trigger: PublishedTrigger{Events: r.Trigger.Verbs, Classifications: r.Trigger.Classifications}, Validation: []PublishedCheck{}}
	for _, f := range r.Evidence {
		out.Evidence = append(out.Evidence, Proof{Type: f, Description: "the field's SHA-256 is recorded in the audit log"})
	}
	for i := range r.Validations {
		out.Validation = append(out.Validation, r.Validations[i].published())
	}
	return out
}

func (v *Validation) published() PublishedCheck {
	c := PublishedCheck{Field: v.Field, Message: v.Message}
	switch {
	case v.Expression != "":
		c.Field, c.Operator, c.Value = "task", "cel", v.Expression
	case v.Exists != nil:
		c.Operator, c.Value = "exists", *v.Exists
	case v.In != nil:
		c.Operator, c.Value = "in", v.In
	case v.NotIn != nil:
		c.Operator, c.Value = "not_in", v.NotIn
	case v.GreaterThan != nil:
		c.Operator, c.Value = "greater_than", v.GreaterThan
	case v.LessThan != nil:
		c.Operator, c.Value = "less_than", v.LessThan
	case v.Equals != nil:
		c.Operator, c.Value = "equals", v.Equals
	}
	return c
}

// Label returns a pack name in the published style, such as dtac-v2.1.
func Label(name string) string { return strings.ReplaceAll(name, "@", "-v") }

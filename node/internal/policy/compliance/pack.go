package compliance

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api/cmdpattern"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/policy/expr"
	"github.com/quorate/quorate/node/internal/yamlfile"
)

// Limits of a pack.
const (
	MaxPackBytes   = 256 << 10
	MaxRules       = 256 // per pack
	MaxValidations = 32  // per rule
	MaxValues      = 256 // per in or not_in list
	MaxApprovers   = 16  // per rule
	MaxTextBytes   = 2048
)

// Severity is the seriousness of a violation. A critical violation has an effect; a warning is only
// recorded.
type Severity string

// The severities.
const (
	Critical Severity = "critical"
	Warning  Severity = "warning"
)

// Effect is the consequence of violating a rule.
type Effect string

// The effects, from least to most strict.
const (
	Warn            Effect = "warn"             // the violation is only recorded; rules with warning severity have this effect
	RaiseLevel      Effect = "raise_level"      // raises the guarantee to at least the rule's level
	RequireApproval Effect = "require_approval" // requires at least the rule's number of approvers
	Refuse          Effect = "refuse"
)

// Pack is a parsed set of rules.
type Pack struct {
	ID         string `yaml:"pack" json:"pack"`
	Version    string `yaml:"version" json:"version"`
	Title      string `yaml:"title" json:"title,omitempty"`
	Regulation string `yaml:"regulation" json:"regulation,omitempty"`
	// Classes lists all valid data classes. If it is set, a task that a rule selects by class must have one of them.
	Classes []string `yaml:"data_classes" json:"data_classes,omitempty"`
	Rules   []Rule   `yaml:"rules" json:"rules"`
	// Commands extends the patterns by which the coding agent hook assigns verbs to shell commands.
	Commands []cmdpattern.Pattern `yaml:"commands" json:"commands,omitempty"`

	digest             [32]byte
	form               form
	autoApproved       func(task map[string]any) bool // manifests only: reports whether approval is waived
	ignored            []string                       // manifests only: unsupported auto_approve patterns
	implied            []string                       // manifests only: classes that are valid although no rule names them; if set, all others are invalid
	recognised, folded []string                       // the classes that the pack declares or names, as written and folded
	regulations        []Regulation                   // manifests only
	known              keySet
	flaws              []error // mistakes that earlier releases accepted, so that only Parse rejects them
	extended           bool    // see NeedsFormat3
	omitted            error   // see Evaluable
}

// Rule is one requirement.
type Rule struct {
	ID          string       `yaml:"id" json:"id"`
	Title       string       `yaml:"title" json:"title,omitempty"`
	Reference   string       `yaml:"regulation_ref" json:"regulation_ref,omitempty"`
	Severity    Severity     `yaml:"severity" json:"severity"` // default critical
	Trigger     Trigger      `yaml:"trigger" json:"trigger"`
	Validations []Validation `yaml:"validations" json:"validations"`
	Effect      Effect       `yaml:"on_violation" json:"on_violation"` // default refuse
	Approvers   int          `yaml:"approvers" json:"approvers,omitempty"`
	Allowed     []string     `yaml:"allowed_approvers" json:"allowed_approvers,omitempty"` // default anyone with the role
	Level       string       `yaml:"level" json:"level,omitempty"`
	Message     string       `yaml:"message" json:"message"`
	Evidence    []string     `yaml:"evidence" json:"evidence,omitempty"` // fields whose digests are recorded with the decision

	Required []Proof `yaml:"-" json:"evidence_required,omitempty"` // published packs only: evidence that an auditor needs
	needed   []Need  // see Rule.Needs
	citation string  // see Pack.citationOf
	every    bool    // report every failed validation, not only the first
}

// Trigger selects the intents that a rule applies to. Every field that is set must match. An empty
// trigger is invalid.
type Trigger struct {
	Verbs           []string `yaml:"verbs" json:"verbs,omitempty"` // action:target patterns; either part may contain *
	Classifications []string `yaml:"data_classification" json:"data_classification,omitempty"`

	verbs, classes []string // normalized and folded
}

// Validation is one condition: a field with one operator, a type or both, or an expression.
type Validation struct {
	Field       string `yaml:"field" json:"field,omitempty"` // path, dot-separated: input.legal_basis
	Type        string `yaml:"type" json:"type,omitempty"`   // the field must be present, not empty, and of this type
	Equals      any    `yaml:"equals" json:"equals,omitempty"`
	Exists      *bool  `yaml:"exists" json:"exists,omitempty"`
	In          []any  `yaml:"in" json:"in,omitempty"`
	NotIn       []any  `yaml:"not_in" json:"not_in,omitempty"`
	GreaterThan any    `yaml:"greater_than" json:"greater_than,omitempty"`
	LessThan    any    `yaml:"less_than" json:"less_than,omitempty"`
	Expression  string `yaml:"cel" json:"cel,omitempty"`
	Message     string `yaml:"message" json:"message,omitempty"` // overrides the rule's message

	program   *expr.Program
	omitted   error      // set instead of program in a slim build
	locations [][]string // the paths of all fields that the validation reads
	known     keySet

	// The remaining fields are used by published packs and manifests.
	paths     []string // candidate locations of the field
	test      func(task map[string]any) finding
	reads     []string // payload fields that the test function reads
	effect    Effect   // overrides the rule's effect
	approvers int
	level     string
}

// Name returns ID@version, as used in audit records.
func (p *Pack) Name() string { return p.ID + "@" + p.Version }

// Digest returns the SHA-256 of the pack's text.
func (p *Pack) Digest() [32]byte { return p.digest }

// DigestHex returns Digest in hexadecimal.
func (p *Pack) DigestHex() string { return hex.EncodeToString(p.digest[:]) }

var (
	nameForm    = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{0,63}$`)
	versionForm = regexp.MustCompile(`^[0-9]+(\.[0-9]+){0,2}$`)
)

// Parse parses and validates a new pack. The error joins all problems found, each with its rule or
// line.
func Parse(text []byte) (*Pack, error) {
	doc, err := yamlfile.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("cannot parse the pack: %w", err)
	}
	p, err := decode(text)
	if err == nil {
		if err = p.checkScalars(doc.Body); err == nil {
			err = p.prepare()
			err = cmp.Or(err, p.omitted, p.checkPatterns(), errors.Join(p.flaws...))
		}
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

// Stored parses a pack that is already stored under name (ID@version). The name overrides the ID and version in the
// text, because earlier releases derived those differently. Stored skips the checks for ambiguous YAML values.
func Stored(name string, text []byte) (*Pack, error) {
	p, err := decode(text)
	if err != nil {
		return nil, err
	}
	p.ID, p.Version, _ = strings.Cut(name, "@")
	if err := p.prepare(); err != nil {
		return nil, err
	}
	return p, nil
}

func decode(text []byte) (*Pack, error) {
	if len(text) > MaxPackBytes {
		return nil, fmt.Errorf("the pack has %d bytes; the limit is %d", len(text), MaxPackBytes)
	}
	p := &Pack{digest: sha256.Sum256(text), form: formOf(text), known: keySet{}}
	into, made := p.form.reader(p)
	if err := yamlfile.DecodeAccepted(text, into, true); errors.Is(err, io.EOF) {
		return nil, errors.New("the pack is empty")
	} else if err != nil {
		return nil, fmt.Errorf("cannot parse the pack: %w", err)
	}
	if err := restoreDigits(text, into); err != nil {
		return nil, fmt.Errorf("cannot parse the pack: %w", err)
	}
	return p, made()
}

// prepare validates the pack and prepares its rules. The error joins all problems found.
func (p *Pack) prepare() error {
	var errs []error
	if !nameForm.MatchString(p.ID) {
		errs = append(errs, fmt.Errorf("pack %q: want at most 64 lowercase letters, digits, dots, underscores and dashes", p.ID))
	}
	if !versionForm.MatchString(p.Version) {
		errs = append(errs, fmt.Errorf("version %q: want numbers and dots, such as 1.2.0", p.Version))
	}
	if n := len(p.Rules); n == 0 && len(p.Commands) == 0 || n > MaxRules {
		errs = append(errs, fmt.Errorf("%d rules: want 1 to %d", n, MaxRules))
	}
	errs = append(errs, cmdpattern.ValidateAll(p.Commands))
	seen := map[string]bool{}
	for i := range p.Rules {
		r := &p.Rules[i]
		for _, err := range r.prepare() {
			errs = append(errs, fmt.Errorf("rule %d (%s): %w", i+1, r.ID, err))
		}
		if seen[r.ID] {
			errs = append(errs, fmt.Errorf("rule %d (%s): the ID is used twice", i+1, r.ID))
		}
		seen[r.ID], r.citation = true, p.citationOf(r)
		r.needed = r.needs()
		for k := range r.Validations {
			p.adopt(r, &r.Validations[k])
		}
	}
	return errors.Join(append(errs, p.prepareClasses()...)...)
}

// adopt records the keys that a prepared validation reads, and the task fields that it misspells.
func (p *Pack) adopt(r *Rule, v *Validation) {
	v.known, p.extended = p.known, p.extended || v.Type != ""
	p.omitted = cmp.Or(p.omitted, v.omitted)
	for _, path := range v.locations {
		for _, key := range path[1:] {
			p.known[key] = true
		}
		if v.program != nil && path[0] != "recorded" && !slices.Contains(roots, path[0]) {
			p.flaws = append(p.flaws, fmt.Errorf("rule %s: cel: a task has no field %q; use one of: %s", r.ID, path[0], strings.Join(roots, ", ")))
		}
	}
}

// Evaluable reports whether this build can evaluate the pack. A slim build can parse a stored pack that has
// a CEL expression, but [Parse] and [Evaluate] reject it with an error that wraps slim.ErrOmitted.
func (p *Pack) Evaluable() bool { return p.omitted == nil }

// NeedsFormat3 reports whether releases before ledger format 3 reject the pack or ignore a part of it.
func (p *Pack) NeedsFormat3() bool { return p.extended || p.Classes != nil || p.Commands != nil }

// Warnings describes the parts of a stored pack that let tasks pass unchecked.
func (p *Pack) Warnings() (list []string) {
	if p.Classes == nil && slices.ContainsFunc(p.Rules, func(r Rule) bool { return len(r.Trigger.classes) > 0 }) {
		list = append(list, "it has no data_classes, so a task without a data class skips the rules that select a class")
	}
	for _, err := range p.flaws {
		list = append(list, err.Error())
	}
	return list
}

// prepare fills in defaults, compiles expressions and returns all validation errors.
func (r *Rule) prepare() (errs []error) {
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if id := r.ID; !nameForm.MatchString(id) && !(r.every && nameForm.MatchString(strings.ToLower(id))) {
		bad("id %q: want at most 64 lowercase letters, digits, dots, underscores and dashes", r.ID)
	}
	if r.Severity == "" {
		r.Severity = Critical
	}
	switch {
	case r.Severity != Critical && r.Severity != Warning:
		bad("severity %q: want critical or warning", r.Severity)
	case r.Severity == Warning && r.Effect != "" && r.Effect != Warn:
		bad("on_violation %q requires severity critical; a warning has no effect", r.Effect)
	case r.Severity == Warning:
		r.Effect = Warn
	case r.Effect == "":
		r.Effect = Refuse
	}
	switch r.Effect {
	case RequireApproval:
		if r.Approvers == 0 {
			r.Approvers = 1
		}
		if r.Approvers < 1 || r.Approvers > MaxApprovers {
			bad("approvers %d: want 1 to %d", r.Approvers, MaxApprovers)
		}
	case RaiseLevel:
		if levelRank(r.Level) == 0 {
			bad("level %q: want at_least_once or exactly_once", r.Level)
		}
	case Refuse:
	case Warn:
		if r.Severity == Critical {
			bad("on_violation warn requires severity warning")
		}
	default:
		bad("on_violation %q: want refuse, require_approval or raise_level", r.Effect)
	}
	if r.Message == "" || len(r.Message) > MaxTextBytes {
		bad("message: want 1 to %d bytes that tell the agent what is missing", MaxTextBytes)
	}
	errs = slices.Concat(errs, r.checkAllowed(), r.Trigger.prepare())
	if n := len(r.Validations); n == 0 || n > MaxValidations {
		bad("%d validations: want 1 to %d", n, MaxValidations)
	}
	for i := range r.Validations {
		if err := r.Validations[i].prepare(); err != nil {
			bad("validation %d: %w", i+1, err)
		}
	}
	for _, f := range r.Evidence {
		if !knownField(f) {
			bad("evidence %q must begin with one of: %s", f, strings.Join(roots, ", "))
		}
	}
	return errs
}

// prepare validates the trigger and normalizes its names.
func (t *Trigger) prepare() (errs []error) {
	if len(t.Verbs) == 0 && len(t.Classifications) == 0 {
		errs = append(errs, errors.New("trigger: set verbs, data_classification or both"))
	}
	for _, v := range t.Verbs {
		action, target, ok := strings.Cut(v, ":")
		if !ok || action == "" || target == "" {
			errs = append(errs, fmt.Errorf("trigger: verb %q: want action:target, which may contain * wildcards", v))
		}
		t.verbs = append(t.verbs, normalize(action)+":"+normalize(target))
	}
	for _, c := range t.Classifications {
		if c == "" {
			errs = append(errs, errors.New("trigger: data_classification has an empty value"))
		}
		t.classes = append(t.classes, fold(c))
	}
	return errs
}

// subject holds the names that triggers match, normalized.
type subject struct{ action, target, class string }

func newSubject(action, target, class string) subject {
	return subject{normalize(action), normalize(target), fold(class)}
}

// Fits reports whether the trigger matches an intent.
func (t *Trigger) Fits(in *Intent) bool {
	return t.fits(newSubject(in.Action, in.Target, in.Classification))
}

func (t *Trigger) fits(s subject) bool {
	return (len(t.classes) == 0 || slices.Contains(t.classes, s.class)) && t.covers(s)
}

// covers reports whether the trigger's verbs match the action or one of its unqualified forms. An empty
// action matches every verb.
func (t *Trigger) covers(s subject) bool {
	return len(t.verbs) == 0 || s.action == "" || slices.ContainsFunc(t.verbs, func(v string) bool { return pattern.Covers(v, s.action, s.target) })
}

// checkPatterns rejects patterns that could never take effect. Stored packs skip this check, because earlier
// releases accepted such patterns.
func (p *Pack) checkPatterns() error {
	if len(p.ignored) > 0 {
		return fmt.Errorf("human_in_the_loop: auto_approve %.80q: * is allowed only at the end of the action and of the target", p.ignored[0])
	}
	for _, r := range p.Rules {
		for _, v := range r.Trigger.Verbs {
			if err := pattern.CheckCapability(v); err != nil {
				return fmt.Errorf("rule %s: trigger: %w", r.ID, err)
			}
		}
	}
	return nil
}

// IgnoredApprovals returns a stored manifest's unsupported auto_approve patterns, which have no effect.
func (p *Pack) IgnoredApprovals() []string { return p.ignored }

// prefixOnly reports whether a verb has wildcards only at the end of its action or target. Earlier releases
// treated a * elsewhere as a literal, so expanding it now would auto-approve more actions.
func prefixOnly(verb string) bool {
	action, target, _ := strings.Cut(verb, ":")
	return !pattern.Has(strings.TrimSuffix(action, pattern.Any) + strings.TrimSuffix(target, pattern.Any))
}

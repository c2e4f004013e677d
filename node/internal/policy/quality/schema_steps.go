//go:build !quorate_slim

package quality

import (
	"encoding/json"
	"errors"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/quorate/quorate/node/internal/policy/regex"
)

// The validator keeps one error, with its full path, for each mismatch between a value and a subschema. These
// limits bound the memory use and the length of the message.
const (
	maxErrors     = 2 << 20 // potential errors; each counts extra for every levelsPerUnit levels in its path
	levelsPerUnit = 8
	maxCauses     = 64 // causes listed in one error message
)

// Prices, in ticks of about 10 ns. A step of a regular expression is one tick.
const (
	ticksPerStep = 16  // applying one subschema to one value
	childTicks   = 8   // a member or branch, which may fail before it can charge for itself
	nameTicks    = 2   // looking up one required name
	ratTicks     = 128 // arithmetic on arbitrary precision numbers
)

// charge counts work, and aborts the validation if it exceeds maxSteps.
func (s *schema) charge(ticks int) {
	if s.ticks += ticks; s.ticks > maxSteps*ticksPerStep || s.errors > maxErrors {
		panic(errTooManySteps)
	}
}

// meter makes a subschema charge for its work before doing it. The validator's only hook at that point is the
// format keyword.
func (s *schema) meter(sub *jsonschema.Schema) {
	names := len(sub.Required)
	for _, list := range sub.DependentRequired {
		names += 1 + len(list)
	}
	for _, dependency := range sub.Dependencies {
		list, _ := dependency.([]string)
		names += 1 + len(list)
	}
	branches := branchesOf(sub)
	fixed := ticksPerStep + branches*childTicks + (names+len(sub.DependentSchemas))*nameTicks
	if sub.MultipleOf != nil {
		fixed += ratTicks + sub.MultipleOf.Num().BitLen() + sub.MultipleOf.Denom().BitLen()
	}
	perMember := childTicks
	if s.tracksMembers { // each branch gets a set of the members
		perMember *= 1 + branches
	}
	format := jsonschema.Format{Validate: func(any) error { return nil }}
	if sub.Format != nil {
		format = *sub.Format
	}
	sub.Format = &jsonschema.Format{Name: format.Name, Validate: func(v any) error {
		s.charge(fixed + int(min(int64(size(v))*int64(perMember), maxSteps*ticksPerStep)) + scalarTicks(v, format.Name != ""))
		return format.Validate(v)
	}}
}

func branchesOf(sub *jsonschema.Schema) int { return len(sub.AllOf) + len(sub.AnyOf) + len(sub.OneOf) }

// scalarTicks returns the price of reading a string or a long number.
func scalarTicks(v any, parsed bool) int {
	switch v := v.(type) {
	case string:
		if parsed {
			return 4 * len(v)
		}
		return len(v) / 8
	case json.Number:
		return 16 * ratTicks
	}
	return 0
}

// meteredPattern is a regular expression that charges for its steps.
type meteredPattern struct {
	*regex.Regexp
	of *schema
}

func (s *schema) compilePattern(text string) (jsonschema.Regexp, error) {
	re, err := regex.Compile(text)
	if err != nil {
		return nil, err
	}
	if s.instructions += re.Size(); s.instructions > maxInstructions {
		return nil, errors.New("the schema's patterns are too large together; lower their repeat counts")
	}
	return meteredPattern{re, s}, nil
}

// MatchString implements jsonschema.Regexp.
func (p meteredPattern) MatchString(text string) bool {
	matched, steps := p.Match(text, maxSteps*ticksPerStep-p.of.ticks)
	p.of.charge(steps)
	return matched
}

// maxInstructions limits the memory of a schema's patterns. The compiler counts each pattern twice.
const maxInstructions = 10 * regex.MaxSize

func size(v any) int {
	switch v := v.(type) {
	case []any:
		return len(v)
	case map[string]any:
		return len(v)
	}
	return 0
}

// pathUnits returns the total path cost if every value in v had one error.
func pathUnits(v any, depth int) int {
	n := depth / levelsPerUnit
	switch v := v.(type) {
	case []any:
		for _, x := range v {
			n += pathUnits(x, depth+1)
		}
	case map[string]any:
		for _, x := range v {
			n += pathUnits(x, depth+1)
		}
	}
	return n
}

// prune keeps at most budget causes of e and drops the rest. It returns the unused budget, or a negative
// number if it dropped a cause.
func prune(e *jsonschema.ValidationError, budget int) int {
	for i, cause := range e.Causes {
		if budget <= 0 {
			e.Causes = e.Causes[:i]
			return -1
		}
		budget = prune(cause, budget-1)
	}
	return budget
}

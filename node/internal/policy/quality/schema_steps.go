//go:build !quorate_slim

package quality

import "github.com/santhosh-tekuri/jsonschema/v6"

// The validator keeps one error, with its full path, for each mismatch between a value and a subschema. These
// limits bound the memory use and the length of the message.
const (
	maxErrors     = 2 << 20 // potential errors; each counts extra for every levelsPerUnit levels in its path
	levelsPerUnit = 8
	maxCauses     = 64 // causes listed in one error message
)

// step is a validator extension that counts work. It runs after a subschema is applied to a value, but not
// after a type, const or enum mismatch. To cover those cases, it also counts the errors that the subschema's
// children may have produced.
type step struct {
	*schema
	branches int
}

func (s *schema) newStep(_ *jsonschema.CompilerContext, keywords map[string]any) (jsonschema.SchemaExt, error) {
	return step{s, size(keywords["allOf"]) + size(keywords["anyOf"]) + size(keywords["oneOf"]) + size(keywords["required"])/levelsPerUnit}, nil
}

// Validate implements jsonschema.SchemaExt.
func (s step) Validate(c *jsonschema.ValidatorContext, v any) {
	s.errors += (s.branches + size(v)) * (1 + len(c.ValueLocation())/levelsPerUnit)
	if s.steps++; s.steps > maxSteps || s.errors > maxErrors {
		panic(errTooManySteps)
	}
}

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

package quality

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/policy/expr"
)

// expressions is the CEL environment for gates, with the variables input and result.
var expressions = expr.ForResult()

// maxSteps limits how many times subschemas are applied while validating one result, to about 0.2 s
// of work. Without it, a small recursive schema could take exponential time.
const maxSteps = 1 << 20

// errTooManySteps must be in a file that sorts before ops.go. Otherwise Go would initialize put_gate,
// which depends on it, after the other operations, and reorder the generated client.
var errTooManySteps = fmt.Errorf("validating this result against the schema takes more than %d steps", maxSteps)

// compiledGate is the compiled schema and expression of a gate. It excludes the gate's check task.
type compiledGate struct {
	schema     *schema
	expression *expr.Program
	input      bool // the expression uses the CEL variable input
	names      string
}

// compile compiles a gate's schema and expression.
func compile(g *api.Gate) (*compiledGate, error) {
	j := &compiledGate{}
	var err error
	var names []string
	if len(g.Schema) > 0 {
		if j.schema, err = compileSchema(g.Schema); err != nil {
			return nil, fmt.Errorf("schema: %w", err)
		}
		names = append(names, "schema")
	}
	if g.Expression != "" {
		if j.expression, err = expressions.Compile(g.Expression); err != nil {
			return nil, fmt.Errorf("expression: %w", err)
		}
		j.input = strings.Contains(g.Expression, "input")
		names = append(names, "expression")
	}
	j.names = strings.Join(names, ", ")
	return j, nil
}

// failures returns the reasons why a result fails the gate, or "" if it passes. input and result are
// JSON or empty.
func (j *compiledGate) failures(input, result json.RawMessage) string {
	if j.schema == nil && j.expression == nil {
		return ""
	}
	out, err := value(result)
	if err != nil {
		return "cannot parse the result: " + err.Error()
	}
	var wrong []string
	if j.schema != nil {
		if w := j.schema.validate(out); w != "" {
			wrong = append(wrong, w)
		}
	}
	if j.expression != nil {
		variables := map[string]any{"result": out, "input": nil}
		if j.input {
			if variables["input"], err = value(input); err != nil {
				return "cannot parse the input: " + err.Error()
			}
		}
		if ok, w := j.expression.Holds(variables); !ok {
			wrong = append(wrong, w)
		}
	}
	return strings.Join(wrong, "; ")
}

// value decodes JSON for evaluation. Empty input decodes to nil.
func value(raw json.RawMessage) (v any, err error) {
	if len(raw) == 0 {
		return nil, nil
	}
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	err = d.Decode(&v)
	return plainNumbers(v), err
}

// plainNumbers converts each json.Number to int64 if possible, and to float64 otherwise. CEL needs
// integers for expressions such as 2 * input.pages.
func plainNumbers(v any) any {
	switch v := v.(type) {
	case json.Number:
		if i, err := v.Int64(); err == nil {
			return i
		}
		f, err := v.Float64()
		if err != nil { // out of range
			f = math.Copysign(math.MaxFloat64, f)
		}
		return f
	case []any:
		for i := range v {
			v[i] = plainNumbers(v[i])
		}
	case map[string]any:
		for k, x := range v {
			v[k] = plainNumbers(x)
		}
	}
	return v
}

package quality

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/policy/expr"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// expressions is the CEL environment for gates, with the variables input and result.
var expressions = expr.ForResult()

// maxSteps limits the work of validating one result to about 0.2 s. One step applies one subschema to one
// value; schema_steps.go has the prices of other work. Without it, a small recursive schema could take exponential time.
const maxSteps = 1 << 20

// errTooManySteps must be in a file that sorts before ops.go. Otherwise Go would initialize put_gate,
// which depends on it, after the other operations, and reorder the generated client.
var errTooManySteps = fmt.Errorf("validating this result against the schema takes more than %d steps", maxSteps)

// duplicateKey is the reason for rejecting a result that a consumer could read differently than the gate.
const duplicateKey = "the result has a duplicate key; send each key once"

// compiledGate is the compiled schema and expression of a gate. It excludes the gate's check task.
type compiledGate struct {
	schema     *schema
	expression *expr.Program
	input      bool     // the expression uses the CEL variable input
	more       []string // the expression's further variables
	names      string
}

// compile compiles a gate's schema and expression.
func compile(g *api.Gate, more ...string) (*compiledGate, error) {
	j, env := &compiledGate{more: more}, expressions
	if len(more) > 0 {
		env = expr.ForResult(more...)
	}
	var err error
	var names []string
	if len(g.Schema) > 0 {
		if j.schema, err = compileSchema(g.Schema); err != nil {
			return nil, fmt.Errorf("schema: %w", err)
		}
		names = append(names, "schema")
	}
	if g.Expression != "" {
		if j.expression, err = env.Compile(g.Expression); err != nil {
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
func (j *compiledGate) failures(input, result json.RawMessage, more ...json.RawMessage) string {
	if j.schema == nil && j.expression == nil {
		return ""
	}
	out, err := value(result)
	if err != nil {
		return "cannot parse the result: " + err.Error()
	}
	if expr.HasDuplicateKeys(result, out) {
		return duplicateKey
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
		for i, name := range j.more {
			if variables[name] = nil; i < len(more) {
				if variables[name], err = value(more[i]); err != nil {
					return "cannot parse " + name + ": " + err.Error()
				}
			}
		}
		if ok, w := j.expression.Holds(variables); !ok {
			wrong = append(wrong, w)
		}
	}
	return strings.Join(wrong, "; ")
}

// value decodes JSON for evaluation. Empty input decodes to nil.
func value(raw json.RawMessage) (any, error) {
	if len(raw) == 0 {
		return nil, nil
	}
	return expr.Decode(raw)
}

// storedGate is a cluster gate as read from the control shard.
type storedGate struct {
	api.NamedGate
	text []byte
	// unreadable is set if this release cannot parse the gate. No result can pass such a gate.
	unreadable *api.Error
}

// parseStored parses a stored gate. An unknown field is an error, because it may be a condition
// from a newer release. If even the gate's scope cannot be read, the gate applies to every task.
func parseStored(x *control.Document) *storedGate {
	g := &storedGate{text: x.Text}
	name := strings.TrimPrefix(x.Name, control.ClassGate+"/")
	d := json.NewDecoder(bytes.NewReader(x.Text))
	d.DisallowUnknownFields()
	err := d.Decode(&g.NamedGate)
	if err == nil && len(g.Schema) == 0 && g.Expression == "" && g.Check == nil {
		err = errors.New("it has no schema, expression or check")
	}
	if err != nil {
		var scope struct {
			FleetID    string `json:"fleet_id"`
			Capability string `json:"capability"`
		}
		g.NamedGate = api.NamedGate{}
		if json.Unmarshal(x.Text, &scope) == nil {
			g.FleetID, g.Capability = scope.FleetID, scope.Capability
		}
		g.unreadable = problem.Internal(errors.New("cannot parse the stored gate " + name + ", so it accepts no result: " + err.Error())).
			WithHint("upgrade this node, store the gate again, or delete it with quorate gate remove NAME")
	}
	g.Name, g.By, g.PutAt = name, x.By, spec.TimePtr(x.Millis)
	return g
}

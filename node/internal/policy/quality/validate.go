package quality

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// Check is the compiled schema and expression of a gate, for use without a cluster. It is safe for concurrent use.
type Check struct{ gate *compiledGate }

// Compile compiles a gate's schema and expression, within the limits that a cluster applies. The expression
// can use the given variables besides input and result.
func Compile(g api.Gate, variables ...string) (*Check, error) {
	if g.Check != nil || len(g.Gates) > 0 {
		return nil, errors.New("only a schema and an expression can be evaluated without a cluster")
	}
	if err := checkSchemaCost(g.Schema); err != nil {
		return nil, err
	}
	if _, e := encode(&g); e != nil {
		return nil, errors.New(e.Detail)
	}
	j, err := compile(&g, variables...)
	if err != nil {
		return nil, err
	}
	return &Check{j}, nil
}

// Failures returns the reasons why a result fails, or "" if it passes. values has the JSON of the variables
// that were given to Compile, in order. Empty JSON is null.
func (c *Check) Failures(input, result json.RawMessage, values ...json.RawMessage) string {
	return c.gate.failures(input, result, values...)
}

// Validate checks a JSON value against a JSON Schema, within the limits of a gate. invalid says why the schema does not
// compile, and failures why the value violates it. A nil value only compiles the schema.
func (n *Quality) Validate(schema, value []byte) (invalid, failures string, e *api.Error) {
	v, e := n.evaluate(gateRequest{Schema: schema, CompileOnly: value == nil, Result: value})
	return v.Invalid, v.Failures, e
}

// These limits exist because compiling a schema takes time cubic in its depth, and expands each number to all
// of its digits.
const (
	maxSchemaDepth    = 128
	maxSchemaExponent = 1000
)

// checkSchemaCost rejects a new schema that would be too costly to compile. Stored gates are not
// checked again.
func checkSchemaCost(raw []byte) error {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	depth := 0
	for t, err := d.Token(); err == nil; t, err = d.Token() { // the compiler reports syntax errors
		switch t := t.(type) {
		case json.Delim:
			if t == ']' || t == '}' {
				depth--
			} else if depth++; depth > maxSchemaDepth {
				return fmt.Errorf("schema: nested more than %d levels deep; move parts to $defs", maxSchemaDepth)
			}
		case json.Number:
			_, exponent, _ := strings.Cut(strings.ToLower(string(t)), "e")
			if n, _ := strconv.Atoi(exponent); n > maxSchemaExponent || n < -maxSchemaExponent {
				return fmt.Errorf("schema: the exponent of %.40s is outside ±%d", t, maxSchemaExponent)
			}
		}
	}
	return nil
}

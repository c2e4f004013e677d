package quality

import "github.com/quorate/quorate/node/api"

// Validate checks a JSON value against a JSON Schema, within the limits of a gate. invalid says why the schema does not
// compile, and failures why the value violates it. A nil value only compiles the schema.
func (n *Quality) Validate(schema, value []byte) (invalid, failures string, e *api.Error) {
	v, e := n.evaluate(gateRequest{Schema: schema, CompileOnly: value == nil, Result: value})
	return v.Invalid, v.Failures, e
}

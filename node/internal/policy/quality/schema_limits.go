package quality

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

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

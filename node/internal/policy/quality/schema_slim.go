//go:build quorate_slim

package quality

import (
	"fmt"

	"github.com/quorate/quorate/node/internal/slim"
)

var errNoSchema = fmt.Errorf("JSON Schema is not available: %w", slim.ErrOmitted)

// schema has no values in a slim build, because compileSchema always fails.
type schema struct{}

func compileSchema([]byte) (*schema, error) { return nil, errNoSchema }

func (*schema) validate(any) string { panic(errNoSchema) }

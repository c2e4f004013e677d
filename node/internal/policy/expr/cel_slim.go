//go:build quorate_slim

package expr

import (
	"fmt"

	"github.com/quorate/quorate/node/internal/slim"
)

var errNoCEL = fmt.Errorf("CEL is not available: %w", slim.ErrOmitted)

// Env compiles nothing in a slim build.
type Env struct{}

// ForTask returns the Env of rules.
func ForTask() *Env { return &Env{} }

// ForResult returns the Env of quality gates.
func ForResult(...string) *Env { return &Env{} }

// Compile returns an error that wraps [slim.ErrOmitted].
func (*Env) Compile(string) (*Program, error) { return nil, errNoCEL }

// Program has no values in a slim build, because Compile always fails.
type Program struct{}

func (*Program) Text() string                                       { panic(errNoCEL) }
func (*Program) Uses() []Use                                        { panic(errNoCEL) }
func (*Program) Holds(map[string]any) (bool, string)                { panic(errNoCEL) }
func (*Program) HoldsPartly(map[string]any, ...string) (bool, bool) { panic(errNoCEL) }

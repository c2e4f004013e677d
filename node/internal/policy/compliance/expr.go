package compliance

import (
	"cel.dev/cel-go/cel"
	"github.com/quorate/quorate/node/internal/policy/expr"
)

// expressions is the CEL environment for rules. Its only variable is task.
var expressions = expr.New(cel.Variable("task", cel.MapType(cel.StringType, cel.DynType)))

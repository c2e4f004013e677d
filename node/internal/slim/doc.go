// Package slim describes the build with the tag quorate_slim, which omits the CEL and JSON Schema
// evaluators and the optional servers.
//
// An omitted evaluator returns [ErrOmitted] instead of a result, so no caller can mistake it for a
// pass. The caller then forwards the evaluation with route.CallFull, or refuses the request.
// No background service is omitted, so a slim node can lead any shard.
package slim

import "errors"

// ErrOmitted is the error of every function that a slim build omits.
var ErrOmitted = errors.New("this program was built with the tag quorate_slim")

package problem

import "github.com/quorate/quorate/node/api"

// InvalidObject rejects configuration that quorate apply cannot interpret.
var InvalidObject = declare(entry{
	code: "invalid_object", status: 400, layer: 7, retry: api.RetryNo,
	meaning: "An object to apply has an unknown kind, is declared twice, or lacks its name or secret.",
	varies:  "The hint gives the fix, or lists the valid values.",
})

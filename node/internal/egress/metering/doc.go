// Package metering determines the cost of a proxied call: a [Quote] from the request before the
// call, and a [Charge] from the response after it. It makes no admission decisions and stores nothing.
//
// A [Meter] follows one call. It reads both bodies as streams, in memory that does not depend on
// their size. [Prices] resolves a model's name to a [Price].
//
// Unknown is never free, and never exact. A call to a model API whose usage is not reported gets an estimate, and a
// model without a price gets the fallback price. Both mark the charge, as does usage that is not fully understood.
//
// Costs are computed in integers and rounded once per call.
package metering

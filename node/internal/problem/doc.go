// Package problem is the catalogue of API error codes.
//
// Each code has one entry, named after it, which gives the HTTP status, layer, retry policy, meaning
// and fix. A service creates an error by calling Errorf on the entry, or a constructor if several
// callers share the wording. docs/reference/errors.md is generated from the entries. Codes created by packages
// that cannot import this one (node/api, node/client and the CLI) are declared in clients.go.
//
// Any package under node may import this one. It contains no policy.
//
// # Add an error code
//
//  1. Declare an entry in the matching file of node/internal/problem. Services call its Errorf, as in
//     problem.BadParameter.Errorf(…), never api.Errorf. Add a constructor only if several callers share the wording.
//  2. Regenerate the reference page with "make reference".
//
// node/api, node/client and cmd/quorate cannot import that package. They call api.Errorf, and their codes are listed
// in its clients.go.
package problem

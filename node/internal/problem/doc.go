// Package problem is the catalogue of API error codes and their constructors.
//
// Each code has one entry, declared next to its constructors. The entry gives the HTTP status,
// layer, retry policy, meaning and fix. docs/errors.md is generated from the entries. Codes created
// by packages that cannot import this one (node/api, node/client and the CLI) are declared in
// clients.go.
//
// Any package under node may import this one. It contains no policy.
package problem

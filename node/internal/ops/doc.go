// Package ops defines the table of API operations.
//
// Each [Operation] has a name, an HTTP route, input and output types, a required scope and a
// handler. The HTTP server, its OpenAPI document and the other API servers are all built from this
// table.
//
// To add an operation, add a method to [Backend] and a row to one of the tables. The fields of its
// input type map to path parameters, query parameters and the body. An operation that returns a
// stream or plain text has no Run function; each server implements it directly.
package ops

// Package ops declares API operations and checks access to them.
//
// Each service declares its operations in its ops.go with [Declare]: a name, an HTTP route, a
// [Scope], an access [Rule] and a handler. Package catalog lists the services. The HTTP routes, the
// OpenAPI document and the generated client methods are built from these declarations.
//
// Every server runs an operation through [Op.Call], which checks the caller's roles and then the
// rule. A check that cannot find what it looks for rejects the request.
//
// The input type of an operation determines how a request is decoded:
//
//   - [None]: there is no input.
//   - string: the route's only path parameter.
//   - A struct with path or query tags: those parameters, and the body in the field Body.
//   - Any other struct: the body. The path parameters {name} and {fleet} set its Name and FleetID.
//
// A body's By field is set to the caller's name, unless an unauthenticated caller supplies one.
package ops

// Package web is a node's HTTP server. It serves the operations of an [ops.Table] as JSON and
// generates an OpenAPI 3.1 document from the same table.
//
// Decoding is strict: an unknown field, a wrong type or trailing data is rejected with an error
// that identifies it. Every error is RFC 9457 problem JSON with layer, code and retry. Cross-origin
// browser requests cannot make changes. Slow request bodies and slow readers time out, and a long
// poll or session ends when its client disconnects.
//
// A ticket in the URL replaces the token for one task's stream and files. Only those responses have CORS headers.
//
// Streams tell a reverse proxy not to buffer them, and idle event streams get comment lines.
//
// A gateway (a process without replicas) forwards every /v1 request to a member, over TLS if
// Config.Trust is set. If a request has the X-Quorate-Nodes header, an outer handler in package
// node lists the nodes' API addresses in the response.
//
// The package uses net/http directly. A framework's validation would decode each batch twice, and
// many routes accept an object, an array or a stream.
package web

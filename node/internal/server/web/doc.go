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
//
// # Behind a reverse proxy
//
// By default, nginx talks HTTP/1.0 to the node, buffers responses, drops Upgrade, replaces Host and gives
// up after 60 seconds of silence. Clients and nodes adapt:
//
//   - "quorate agent run", Go workers: They detect the proxy, log "falling back to long polls" and use the
//     HTTP API. They prefetch no tasks, except for a Batch handler.
//   - Submitter in Go: It sends its batches as HTTP requests.
//   - Cancellation: A polling agent renews its leases every 3 seconds, so it learns of a cancellation
//     within that time.
//   - A killed agent: Its tasks are reassigned when their leases expire. A closed connection may only mean
//     that the proxy restarted.
//   - Node discovery: Nodes do not list their addresses in responses to HTTP/1.0, so clients never bypass
//     the proxy.
//   - Event streams: /v1/events, token streams, MCP, A2A, the console and the credential proxy send
//     "X-Accel-Buffering: no". An idle stream gets a comment line within 20 seconds.
//   - Long polls, such as task logs: They return after at most 50 seconds. A blocking A2A call sends white
//     space while it waits.
//
// # Host names
//
// To prevent DNS rebinding attacks, a node checks the Host header of requests that arrive on a loopback
// address without TLS. It accepts:
//
//   - IP addresses, localhost and the machine's own names;
//   - host.docker.internal and host.containers.internal;
//   - over HTTP/1.0, any name without a dot, such as that of an nginx upstream;
//   - the names given to "quorate start --allow-host fleet.example.org". "--allow-host '*'" accepts every
//     name.
package web

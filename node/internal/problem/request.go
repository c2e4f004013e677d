package problem

import "github.com/quorate/quorate/node/api"

var malformedJSON = declare(entry{
	code: "malformed_json", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "The body is not a single JSON value in UTF-8.",
	noHint:  "The detail gives the byte offset or the trailing data.",
})

// MalformedJSON rejects a body that is truncated or is not JSON.
func MalformedJSON(format string, args ...any) *api.Error {
	return malformedJSON.errorf(format, args...)
}

var unreadableBody = declare(entry{
	code: "unreadable_body", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "The body cannot be read because its framing or compression is invalid.",
	hint:    "check the client's Content-Length and Transfer-Encoding headers, and any proxies in between",
})

func UnreadableBody(err error) *api.Error { return unreadableBody.errorf("%v", err) }

var bodyTimeout = declare(entry{
	code: "body_timeout", status: 408, layer: 2, retry: api.RetryLater,
	meaning: "The request body arrived too slowly.",
	hint:    "send smaller requests, or use a faster connection",
})

func BodyTimeout() *api.Error { return bodyTimeout.errorf("the body did not arrive in time") }

var payloadTooLarge = declare(entry{
	code: "payload_too_large", status: 413, layer: 2, retry: api.RetryNo,
	meaning: "The body, or a value in it, exceeds the size limit.",
	hint:    "store it elsewhere and submit a reference",
})

// PayloadTooLarge rejects a value of n bytes.
func PayloadTooLarge(what string, n, limit int) *api.Error {
	return payloadTooLarge.errorf("%s is %d bytes; the limit is %d", what, n, limit)
}

// BodyTooLarge rejects a body, or a line in it, whose full size is unknown because reading stopped
// at the limit.
func BodyTooLarge(what string, limit int64) *api.Error {
	return payloadTooLarge.errorf("%s exceeds %d bytes", what, limit)
}

// CommandTooLarge rejects a request whose values are each within their limits but too large in
// total.
func CommandTooLarge() *api.Error {
	return payloadTooLarge.errorf("the command is too large for a raft log entry")
}

var batchTooLarge = declare(entry{
	code: "batch_too_large", status: 413, layer: 2, retry: api.RetryNo,
	meaning: "The request, call or message contains too many items.",
	hint:    "split it into several requests",
})

func BatchTooLarge(format string, args ...any) *api.Error {
	return batchTooLarge.errorf(format, args...)
}

var badParameter = declare(entry{
	code: "bad_parameter", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "A path or query parameter is invalid, or two parameters conflict.",
	noHint:  inDetail,
})

func BadParameter(format string, args ...any) *api.Error { return badParameter.errorf(format, args...) }

var unknownParameter = declare(entry{
	code: "unknown_parameter", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "The operation does not accept this query parameter.",
	varies:  "The hint lists the valid parameters.",
})

// UnknownParameter rejects a query parameter. name must already be sanitized for display.
func UnknownParameter(path, name, takes string) *api.Error {
	return unknownParameter.errorf("%s has no parameter %s", path, name).WithHint("valid parameters: %s", takes)
}

var invalidArgument = declare(entry{
	code: "invalid_argument", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "The shard in the path is not a number.",
	hint:    "`quorate status` lists the shards",
})

func ShardNotNumber(shard string) *api.Error {
	return invalidArgument.errorf("shard %q is not a number", shard)
}

var badCursor = declare(entry{
	code: "bad_cursor", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "The cursor is invalid, or belongs to another list or cluster.",
	hint:    "start the list again without a cursor, and pass next_cursor back unchanged",
})

func BadCursor() *api.Error {
	return badCursor.errorf("the cursor was not issued by this cluster, or was altered")
}

var badLimit = declare(entry{
	code: "bad_limit", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "The page size is out of range.",
	noHint:  inDetail,
})

func BadLimit(n int) *api.Error {
	return badLimit.errorf("limit %d is not between 1 and %d", n, api.MaxPage)
}

var badEventID = declare(entry{
	code: "bad_event_id", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "The Last-Event-ID is invalid, or belongs to another cluster.",
	hint:    "omit the header, or use from=start",
})

func BadEventID() *api.Error {
	return badEventID.errorf("the Last-Event-ID was not issued by this cluster, or was altered")
}

var badIdempotencyKey = declare(entry{
	code: "bad_idempotency_key", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "The Idempotency-Key header is empty, repeated or not a string.",
	hint:    "omit the header, or send one key that identifies the request",
})

func BadIdempotencyKey(format string, args ...any) *api.Error {
	return badIdempotencyKey.errorf(format, args...)
}

var idempotencyKeyConflict = declare(entry{
	code: "idempotency_key_conflict", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "The Idempotency-Key header and the body contain different keys.",
	hint:    "send the key in only one of them",
})

// KeyConflict rejects a header key that differs from the body's. The keys must already be sanitized
// for display.
func KeyConflict(header, key, body string) *api.Error {
	return idempotencyKeyConflict.errorf("the %s header is %s, but the key in the body is %s", header, key, body)
}

var methodNotAllowed = declare(entry{
	code: "method_not_allowed", status: 405, layer: 2, retry: api.RetryNo,
	meaning: "The path does not support this HTTP method.",
	varies:  "The hint lists the supported methods.",
})

func MethodNotAllowed(method, path, allow string) *api.Error {
	return methodNotAllowed.errorf("%s is not allowed on %s", method, path).WithHint("use %s", allow)
}

var noSuchResource = declare(entry{
	code: "no_such_resource", status: 404, layer: 2, retry: api.RetryNo,
	meaning: "The path does not exist.",
	hint:    "see GET /openapi.json for the available paths",
})

func NoSuchResource(path string) *api.Error { return noSuchResource.errorf("there is no %s", path) }

var notYetSupported = declare(entry{
	code: "not_yet_supported", status: 501, layer: 2, retry: api.RetryNo,
	meaning: "This release does not support the operation.",
	hint:    "see GET /openapi.json for the supported operations",
})

var crossOrigin = declare(entry{
	code: "cross_origin", status: 403, layer: 2, retry: api.RetryNo,
	meaning: "A browser sent a cross-origin request.",
	hint:    "call the node from outside the browser, or through the web page's own server",
})

func CrossOrigin(err error) *api.Error {
	return crossOrigin.errorf("cross-origin request rejected: %v", err)
}

var foreignHost = declare(entry{
	code: "foreign_host", status: 403, layer: 2, retry: api.RetryNo,
	meaning: "The request reached a loopback address with a Host header that does not name this machine.",
	hint:    "use localhost or 127.0.0.1; behind a proxy that sends its own Host header, use quorate start --allow-host NAME",
})

func ForeignHost(host string) *api.Error {
	return foreignHost.errorf("host %s is not a name of this machine; the request was rejected to prevent DNS rebinding", host)
}

package problem

import "github.com/quorate/quorate/node/api"

var (
	MalformedJSON = declare(entry{
		code: "malformed_json", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The body is not a single JSON value in UTF-8.",
		noHint:  "The detail gives the byte offset or the trailing data.",
	})
	UnreadableBody = declare(entry{
		code: "unreadable_body", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The body cannot be read because its framing or compression is invalid.",
		hint:    "check the client's Content-Length and Transfer-Encoding headers, and any proxies in between",
	})
	BodyTimeout = declare(entry{
		code: "body_timeout", status: 408, layer: 2, retry: api.RetryLater,
		meaning: "The request body arrived too slowly.",
		hint:    "send smaller requests, or use a faster connection",
	})
	payloadTooLarge = declare(entry{
		code: "payload_too_large", status: 413, layer: 2, retry: api.RetryNo,
		meaning: "The body, or a value in it, exceeds the size limit.",
		hint:    "store it elsewhere and submit a reference",
	})
	BatchTooLarge = declare(entry{
		code: "batch_too_large", status: 413, layer: 2, retry: api.RetryNo,
		meaning: "The request, call or message contains too many items.",
		hint:    "split it into several requests",
	})
	BadParameter = declare(entry{
		code: "bad_parameter", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "A path or query parameter is invalid, or two parameters conflict.",
		noHint:  inDetail,
	})
	UnknownParameter = declare(entry{
		code: "unknown_parameter", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The operation does not accept this query parameter.",
		varies:  "The hint lists the valid parameters.",
	})
	InvalidArgument = declare(entry{
		code: "invalid_argument", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The shard in the path is not a number.",
		hint:    "`quorate status` lists the shards",
	})
	badCursor = declare(entry{
		code: "bad_cursor", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The cursor is invalid, or belongs to another list or cluster.",
		hint:    "start the list again without a cursor, and pass next_cursor back unchanged",
	})
	badLimit = declare(entry{
		code: "bad_limit", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The page size is out of range.",
		noHint:  inDetail,
	})
	BadEventID = declare(entry{
		code: "bad_event_id", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The Last-Event-ID is invalid, or belongs to another cluster.",
		hint:    "omit the header, or use from=start",
	})
	BadIdempotencyKey = declare(entry{
		code: "bad_idempotency_key", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The Idempotency-Key header is empty, repeated or not a string.",
		hint:    "omit the header, or send one key that identifies the request",
	})
	IdempotencyKeyConflict = declare(entry{
		code: "idempotency_key_conflict", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The Idempotency-Key header and the body contain different keys.",
		hint:    "send the key in only one of them",
	})
	MethodNotAllowed = declare(entry{
		code: "method_not_allowed", status: 405, layer: 2, retry: api.RetryNo,
		meaning: "The path does not support this HTTP method.",
		varies:  "The hint lists the supported methods.",
	})
	noSuchResource = declare(entry{
		code: "no_such_resource", status: 404, layer: 2, retry: api.RetryNo,
		meaning: "The path does not exist.",
		hint:    "see GET /openapi.json for the available paths",
	})
	notYetSupported = declare(entry{
		code: "not_yet_supported", status: 501, layer: 2, retry: api.RetryNo,
		meaning: "This release does not support the operation.",
		hint:    "see GET /openapi.json for the supported operations",
	})
	CrossOrigin = declare(entry{
		code: "cross_origin", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "A browser sent a cross-origin request.",
		hint:    "call the node from outside the browser, or through the web page's own server",
	})
	ForeignHost = declare(entry{
		code: "foreign_host", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "The request reached a loopback address with a Host header that does not name this machine.",
		hint:    "use localhost or 127.0.0.1; behind a proxy that sends its own Host header, use quorate start --allow-host NAME",
	})
)

// PayloadTooLarge rejects a value of n bytes.
func PayloadTooLarge(what string, n, limit int) *api.Error {
	return payloadTooLarge.Errorf("%s is %d bytes; the limit is %d", what, n, limit)
}

// BodyTooLarge rejects a body, or a line in it, whose full size is unknown because reading stopped
// at the limit.
func BodyTooLarge(what string, limit int64) *api.Error {
	return payloadTooLarge.Errorf("%s exceeds %d bytes", what, limit)
}

// CommandTooLarge rejects a request whose values are each within their limits but too large in
// total.
func CommandTooLarge() *api.Error {
	return payloadTooLarge.Errorf("the command is too large for a raft log entry")
}

func BadCursor() *api.Error {
	return badCursor.Errorf("the cursor was not issued by this cluster, or was altered")
}

func BadLimit(n int) *api.Error {
	return badLimit.Errorf("limit %d is not between 1 and %d", n, api.MaxPage)
}

func NoSuchResource(path string) *api.Error { return noSuchResource.Errorf("there is no %s", path) }

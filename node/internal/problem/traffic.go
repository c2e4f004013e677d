package problem

import "github.com/quorate/quorate/node/api"

var (
	TooManyConnections = declare(entry{
		code: "too_many_connections", status: 429, nodeLimitStatus: 503, layer: 2, retry: api.RetryLater,
		meaning: "The node's connection limit was reached, either for one host (429) or in total (503).",
		hint:    "close or reuse connections, or connect to another node",
	})
	tooManyStreams = declare(entry{
		code: "too_many_streams", status: 429, nodeLimitStatus: 503, layer: 2, retry: api.RetryLater,
		meaning: "The node's limit on streams and long polls was reached, either for one host or identity (429) or in total (503).",
		hint:    "close some streams, or connect to another node",
	})
	QuotaExceeded = declare(entry{
		code: "quota_exceeded", status: 429, layer: 7, retry: api.RetryLater,
		meaning: "The fleet has reached its quota of waiting tasks, waiting bytes, stored bytes or submissions per second.",
		hint:    "retry later, or ask a platform admin to raise the quota; `quorate fleet get` shows the quota and its usage",
	})
	TooManyBytes = declare(entry{
		code: "too_many_bytes", status: 503, layer: 2, retry: api.RetryLater,
		meaning: "The node has reached its memory limit for in-flight requests and messages.",
		hint:    "send fewer or smaller batches at a time, or use another node",
	})
	MessageTooLarge = declare(entry{
		code: "message_too_large", status: 413, layer: 2, retry: api.RetryNo,
		meaning: "A stream message exceeds the size limit.",
		hint:    "send smaller batches",
	})
	MessageUnreadable = declare(entry{
		code: "message_unreadable", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The node cannot decode a stream message.",
		hint:    "send quorate.v1.Work messages, framed as documented in package node/api/line",
	})
	MessageTimeout = declare(entry{
		code: "message_timeout", status: 408, layer: 2, retry: api.RetryLater,
		meaning: "A stream message arrived too slowly.",
		hint:    "send smaller batches, or use a faster connection",
	})
	HelloMissing = declare(entry{
		code: "hello_missing", status: 408, layer: 2, retry: api.RetryNo,
		meaning: "The agent opened a session but did not send a hello message in time.",
		hint:    "send hello as the first message",
	})
	OutOfOrder = declare(entry{
		code: "out_of_order", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "A session must send hello in its first message and in no other.",
		hint:    "send hello first, then grant credit",
	})
	NegativeCredit = declare(entry{
		code: "negative_credit", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The session granted negative credit.",
		hint:    "to take less work, return unstarted tasks or drain the session",
	})
	CreditTooLarge = declare(entry{
		code: "credit_too_large", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The session granted credit for more tasks than it may hold.",
		hint:    "grant more credit as tasks finish",
	})
	BadResumeToken = declare(entry{
		code: "bad_resume_token", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "The resume token was not issued to this agent by this cluster.",
		hint:    "open a session without a resume token",
	})
	SessionFenced = declare(entry{
		code: "session_fenced", status: 409, layer: 2, retry: api.RetryNo,
		meaning: "The agent opened a new session, which replaced this one.",
		hint:    "give each process its own agent ID; this session's leases are still fenced by their epochs",
	})
	Disconnected = declare(entry{
		code: "disconnected", status: 503, layer: 2, retry: api.RetryLater,
		meaning: "The agent was disconnected on purpose to test whether it reconnects.",
		hint:    "reconnect to any node and report the leases that you hold",
	})
	SlowReader = declare(entry{
		code: "slow_reader", status: 503, layer: 2, retry: api.RetryLater,
		meaning: "The agent is not reading its session's events.",
		hint:    "read events as they arrive; a new session reports which leases are still held",
	})
	ReaderTooSlow = declare(entry{
		code: "reader_too_slow", status: 503, layer: 2, retry: api.RetryLater,
		meaning: "The reader of an event stream fell too far behind the ledger.",
		hint:    "resume from the last event ID, and read faster",
	})
	Cancelled = declare(entry{
		code: "cancelled", status: 503, layer: 2, retry: api.RetryLater,
		meaning: "The connection closed before the session was established.",
		hint:    "connect again",
	})
	MemberLost = declare(entry{
		code: "member_lost", status: 502, layer: 2, retry: api.RetrySameKey,
		meaning: "The gateway lost its connection to the member that was handling the request.",
		hint:    "retry with the same idempotency key (or epoch); the change is never applied twice",
	})
	Malformed = declare(entry{
		code: "malformed", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "A node cannot decode a message from another node in its cluster.",
		hint:    "run the same release on all nodes; `quorate status` shows their versions",
	})
)

// ConnectionsFull reports that the node has reached its total connection limit.
func ConnectionsFull(open int) *api.Error {
	return TooManyConnections.nodeLimitErrorf("this node has reached its limit of %d connections", open)
}

// TooManyStreams reports that a host or identity has reached its stream limit.
func TooManyStreams(who string, open int, whose string) *api.Error {
	return tooManyStreams.Errorf("%s has %d streams and long polls open on this node, which is the limit per %s", who, open, whose)
}

// StreamsFull reports that the node has reached its total stream limit.
func StreamsFull(open int) *api.Error {
	return tooManyStreams.nodeLimitErrorf("this node has reached its limit of %d streams and long polls", open)
}

package problem

import (
	"time"

	"github.com/quorate/quorate/node/api"
)

var tooManyConnections = declare(entry{
	code: "too_many_connections", status: 429, nodeLimitStatus: 503, layer: 2, retry: api.RetryLater,
	meaning: "The node's connection limit was reached, either for one host (429) or in total (503).",
	hint:    "close or reuse connections, or connect to another node",
})

// TooManyConnections reports that a host has reached its connection limit.
func TooManyConnections(host string, open int) *api.Error {
	return tooManyConnections.errorf("%s has %d connections open to this node, which is the limit per host", host, open)
}

// ConnectionsFull reports that the node has reached its total connection limit.
func ConnectionsFull(open int) *api.Error {
	return tooManyConnections.nodeLimitErrorf("this node has reached its limit of %d connections", open)
}

var tooManyStreams = declare(entry{
	code: "too_many_streams", status: 429, nodeLimitStatus: 503, layer: 2, retry: api.RetryLater,
	meaning: "The node's limit on streams and long polls was reached, either for one host or identity (429) or in total (503).",
	hint:    "close some streams, or connect to another node",
})

// TooManyStreams reports that a host or identity has reached its stream limit.
func TooManyStreams(who string, open int, whose string) *api.Error {
	return tooManyStreams.errorf("%s has %d streams and long polls open on this node, which is the limit per %s", who, open, whose)
}

// StreamsFull reports that the node has reached its total stream limit.
func StreamsFull(open int) *api.Error {
	return tooManyStreams.nodeLimitErrorf("this node has reached its limit of %d streams and long polls", open)
}

var tooManyBytes = declare(entry{
	code: "too_many_bytes", status: 503, layer: 2, retry: api.RetryLater,
	meaning: "The node has reached its memory limit for in-flight requests and messages.",
	hint:    "send fewer or smaller batches at a time, or use another node",
})

func TooManyBytes(limit int64) *api.Error {
	return tooManyBytes.errorf("in-flight requests and messages on this node exceed %d bytes", limit)
}

var messageTooLarge = declare(entry{
	code: "message_too_large", status: 413, layer: 2, retry: api.RetryNo,
	meaning: "A stream message exceeds the size limit.",
	hint:    "send smaller batches",
})

func MessageTooLarge(detail string) *api.Error { return messageTooLarge.errorf("%s", detail) }

var messageUnreadable = declare(entry{
	code: "message_unreadable", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "The node cannot decode a stream message.",
	hint:    "send quorate.v1.Work messages, framed as documented in package node/api/line",
})

func MessageUnreadable(err error) *api.Error { return messageUnreadable.errorf("%v", err) }

var messageTimeout = declare(entry{
	code: "message_timeout", status: 408, layer: 2, retry: api.RetryLater,
	meaning: "A stream message arrived too slowly.",
	hint:    "send smaller batches, or use a faster connection",
})

func MessageTimeout() *api.Error {
	return messageTimeout.errorf("timed out reading the rest of a message")
}

var helloMissing = declare(entry{
	code: "hello_missing", status: 408, layer: 2, retry: api.RetryNo,
	meaning: "The agent opened a session but did not send a hello message in time.",
	hint:    "send hello as the first message",
})

func HelloMissing(within time.Duration) *api.Error {
	return helloMissing.errorf("no hello within %v", within)
}

var outOfOrder = declare(entry{
	code: "out_of_order", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "A session must send hello in its first message and in no other.",
	hint:    "send hello first, then grant credit",
})

// HelloNotFirst rejects a session whose first message is not hello.
func HelloNotFirst() *api.Error {
	return outOfOrder.errorf("the first message of a session must contain hello")
}

// HelloTwice rejects a second hello in a session.
func HelloTwice() *api.Error {
	return outOfOrder.errorf("the session sent a second hello").WithHint("send hello only in the first message")
}

var negativeCredit = declare(entry{
	code: "negative_credit", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "The session granted negative credit.",
	hint:    "to take less work, return unstarted tasks or drain the session",
})

func NegativeCredit(credit int64) *api.Error {
	return negativeCredit.errorf("credit %d must not be negative", credit)
}

var creditTooLarge = declare(entry{
	code: "credit_too_large", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "The session granted credit for more tasks than it may hold.",
	hint:    "grant more credit as tasks finish",
})

func CreditTooLarge(more, had int64) *api.Error {
	return creditTooLarge.errorf("adding %d to the current credit of %d exceeds the limit of %d", more, had, api.MaxCredit)
}

var badResumeToken = declare(entry{
	code: "bad_resume_token", status: 403, layer: 2, retry: api.RetryNo,
	meaning: "The resume token was not issued to this agent by this cluster.",
	hint:    "open a session without a resume token",
})

func BadResumeToken(agent string) *api.Error {
	return badResumeToken.errorf("this cluster did not issue the resume token to agent %s", agent)
}

var sessionFenced = declare(entry{
	code: "session_fenced", status: 409, layer: 2, retry: api.RetryNo,
	meaning: "The agent opened a new session, which replaced this one.",
	hint:    "give each process its own agent ID; this session's leases are still fenced by their epochs",
})

var disconnected = declare(entry{
	code: "disconnected", status: 503, layer: 2, retry: api.RetryLater,
	meaning: "The agent was disconnected on purpose to test whether it reconnects.",
	hint:    "reconnect to any node and report the leases that you hold",
})

// Disconnected closes a session. The agent may reconnect immediately.
func Disconnected(agent string) *api.Error {
	return disconnected.errorf("agent %s was disconnected on purpose", agent)
}

func Fenced(agent string) *api.Error {
	return sessionFenced.errorf("agent %s opened a new session, which replaced this one", agent)
}

var slowReader = declare(entry{
	code: "slow_reader", status: 503, layer: 2, retry: api.RetryLater,
	meaning: "The agent is not reading its session's events.",
	hint:    "read events as they arrive; a new session reports which leases are still held",
})

func SlowReader(waiting int) *api.Error {
	return slowReader.errorf("the agent has more than %d unread lease revocations", waiting)
}

var readerTooSlow = declare(entry{
	code: "reader_too_slow", status: 503, layer: 2, retry: api.RetryLater,
	meaning: "The reader of an event stream fell too far behind the ledger.",
	hint:    "resume from the last event ID, and read faster",
})

func ReaderTooSlow(lag, limit uint64) *api.Error {
	return readerTooSlow.errorf("the reader is %d records behind; the limit is %d", lag, limit)
}

var cancelled = declare(entry{
	code: "cancelled", status: 503, layer: 2, retry: api.RetryLater,
	meaning: "The connection closed before the session was established.",
	hint:    "connect again",
})

func Cancelled() *api.Error {
	return cancelled.errorf("the connection closed while the session was being opened")
}

var memberLost = declare(entry{
	code: "member_lost", status: 502, layer: 2, retry: api.RetrySameKey,
	meaning: "The gateway lost its connection to the member that was handling the request.",
	hint:    "retry with the same idempotency key (or epoch); the change is never applied twice",
})

func MemberLost(err error) *api.Error {
	return memberLost.errorf("the member's response was cut off: %v", err)
}

var malformed = declare(entry{
	code: "malformed", status: 400, layer: 2, retry: api.RetryNo,
	meaning: "A node cannot decode a message from another node in its cluster.",
	hint:    "run the same release on all nodes; `quorate status` shows their versions",
})

// Malformed reports an undecodable message from a peer.
func Malformed(format string, args ...any) *api.Error { return malformed.errorf(format, args...) }

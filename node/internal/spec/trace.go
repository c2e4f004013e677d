package spec

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api/text"
)

// A task's traceparent is stored as the first member of its context object, and its tracestate as the second.
// The ledger then needs no separate field, and the submitter's context can be recovered unchanged.
const (
	traceKey  = `{"traceparent":"`
	stateKey  = `{"quorate.tracestate":"`
	traceSize = len("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
)

// MaxTracestateBytes limits a stored tracestate.
const MaxTracestateBytes = 512

// IsTraceparent reports whether s is a valid W3C Trace Context traceparent, version 00.
func IsTraceparent(s string) bool {
	if len(s) != traceSize || s[:3] != "00-" || s[35] != '-' || s[52] != '-' {
		return false
	}
	zero := func(s string) bool { return strings.Trim(s, "0") == "" }
	return strings.Trim(s[3:35]+s[36:52]+s[53:], "0123456789abcdef") == "" && !zero(s[3:35]) && !zero(s[36:52])
}

// CleanTracestate returns the valid entries of a W3C tracestate. As the standard allows, it drops the last ones if there are
// more than 32 or they exceed MaxTracestateBytes. It also drops those with a quote or backslash, so the result needs no escaping.
func CleanTracestate(s string) string {
	var kept []string
	size := -1
	for entry := range strings.SplitSeq(s, ",") {
		entry = strings.Trim(entry, " \t")
		key, value, _ := strings.Cut(entry, "=")
		if key == "" || value == "" || strings.Trim(key, "abcdefghijklmnopqrstuvwxyz0123456789_-*/@") != "" ||
			strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' || r == '=' || r == '"' || r == '\\' }) {
			continue
		}
		if size += len(entry) + 1; size > MaxTracestateBytes || len(kept) == 32 {
			break
		}
		kept = append(kept, entry)
	}
	return strings.Join(kept, ",")
}

// Traced inserts a traceparent and a tracestate, which may be empty, into a task's JSON context. A context that is
// not a JSON object is returned unchanged.
func Traced(context json.RawMessage, trace, state string) json.RawMessage {
	if trace == "" {
		return context
	}
	if state = CleanTracestate(state); state != "" {
		context = prepend(context, stateKey+state+`"`)
	}
	return prepend(context, traceKey+trace+`"`)
}

// prepend makes head, an opening brace and one member, the start of an object.
func prepend(context json.RawMessage, head string) json.RawMessage {
	own := bytes.TrimSpace(text.Within(context))
	switch {
	case len(own) == 0:
		return json.RawMessage(head + "}")
	case own[0] != '{':
		return context
	case bytes.TrimSpace(own[1:])[0] == '}':
		return json.RawMessage(head + " }") // the space distinguishes an empty object from no context
	}
	return append(json.RawMessage(head+","), own[1:]...)
}

// cutMember reverses prepend for a member that ends with the quote at index end.
func cutMember(context json.RawMessage, end int) json.RawMessage {
	if context[end+1] == '}' {
		return nil
	}
	return append(json.RawMessage("{"), context[end+2:]...)
}

// TraceOf reverses Traced: it returns the traceparent, the tracestate and the original context.
func TraceOf(context json.RawMessage) (trace, state string, own json.RawMessage) {
	const end = len(traceKey) + traceSize
	if len(context) < end+2 || string(context[:len(traceKey)]) != traceKey || context[end] != '"' || !IsTraceparent(string(context[len(traceKey):end])) {
		return "", "", context
	}
	trace, own = string(context[len(traceKey):end]), cutMember(context, end)
	if rest, ok := bytes.CutPrefix(own, []byte(stateKey)); ok {
		// The submitter's context may have a member of this name, in any form.
		value, after, _ := strings.Cut(string(rest[:min(len(rest), MaxTracestateBytes+3)]), `"`)
		if value != "" && value == CleanTracestate(value) && (after == "}" || after == " }" || strings.HasPrefix(after, ",")) {
			return trace, value, cutMember(own, len(stateKey)+len(value))
		}
	}
	return trace, "", own
}

// Untraced is like TraceOf without the tracestate.
func Untraced(context json.RawMessage) (trace string, own json.RawMessage) {
	trace, _, own = TraceOf(context)
	return trace, own
}

// Sampler decides which traces a node records. A nil Sampler belongs to a node that exports no spans.
type Sampler struct {
	Ratio        float64 // share of the traces that are recorded
	IgnoreParent bool    // Ratio also applies to traces that a caller has started
}

// Samples reports whether a span is recorded, given its trace ID and its parent's traceparent, which may be empty.
func (s *Sampler) Samples(traceID, parent string) bool {
	if parent != "" && !s.IgnoreParent {
		return strings.IndexByte("13579bdf", parent[traceSize-1]) >= 0
	}
	sum := sha256.Sum256([]byte(traceID)) // the IDs of a batch of tasks are consecutive
	return float64(binary.BigEndian.Uint32(sum[:])) < s.Ratio*(1<<32)
}

// Span returns the traceparent of an attempt's span or, for epoch 0, of the task's span. The argument submitted is the task's
// traceparent; without one, the task ID is the trace ID. Every node derives the same value.
//
// A nil Sampler returns submitted, because an agent's spans must not have a parent that is never exported.
func (s *Sampler) Span(task ledger.TaskID, epoch uint64, submitted string) string {
	if s == nil {
		return submitted
	}
	traceID, flags := hex.EncodeToString(task[:]), "-00"
	if submitted != "" {
		traceID = submitted[3:35]
	}
	if s.Samples(traceID, submitted) {
		flags = "-01"
	}
	sum := sha256.Sum256(strconv.AppendUint(task[:], epoch, 10))
	return "00-" + traceID + "-" + hex.EncodeToString(sum[:8]) + flags
}

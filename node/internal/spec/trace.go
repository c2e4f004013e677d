package spec

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/quorate/quorate/node/api/text"
)

// A task's traceparent is stored as the first member of its context object. The ledger then needs
// no separate field, and the submitter's context can be recovered unchanged.
const (
	traceKey  = `{"traceparent":"`
	traceSize = len("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
)

// IsTraceparent reports whether s is a valid W3C Trace Context traceparent, version 00.
func IsTraceparent(s string) bool {
	if len(s) != traceSize || s[:3] != "00-" || s[35] != '-' || s[52] != '-' {
		return false
	}
	zero := func(s string) bool { return strings.Trim(s, "0") == "" }
	return strings.Trim(s[3:35]+s[36:52]+s[53:], "0123456789abcdef") == "" && !zero(s[3:35]) && !zero(s[36:52])
}

// Traced inserts a traceparent into a task's JSON context. A context that is not a JSON object is returned
// unchanged.
func Traced(context json.RawMessage, trace string) json.RawMessage {
	if trace == "" {
		return context
	}
	own := bytes.TrimSpace(text.Within(context))
	head := traceKey + trace + `"`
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

// Untraced reverses Traced: it returns the traceparent and the original context.
func Untraced(context json.RawMessage) (trace string, own json.RawMessage) {
	const end = len(traceKey) + traceSize
	if len(context) < end+2 || string(context[:len(traceKey)]) != traceKey || context[end] != '"' || !IsTraceparent(string(context[len(traceKey):end])) {
		return "", context
	}
	trace = string(context[len(traceKey):end])
	if context[end+1] == '}' {
		return trace, nil
	}
	return trace, append(json.RawMessage("{"), context[end+2:]...)
}

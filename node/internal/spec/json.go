package spec

import (
	"encoding/json"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/problem"
)

// CheckJSON validates user-supplied JSON against the payload limit. Every API must call it, because
// lists, streams and other nodes forward the bytes unchanged.
func (l *Limits) CheckJSON(field string, b json.RawMessage) *api.Error {
	return CheckValue(field, b, l.MaxPayloadBytes)
}

// CheckValue rejects JSON that is invalid or larger than limit. An empty value is allowed.
func CheckValue(field string, b json.RawMessage, limit int) *api.Error {
	if len(b) > limit {
		return problem.PayloadTooLarge(field, len(b), limit)
	}
	if len(b) == 0 {
		return nil
	}
	if f := text.JSON(b); f != nil {
		return problem.InvalidText(field, f)
	}
	return nil
}

// CheckText rejects names with characters that cannot be typed or that make different names look alike; see
// [text.Name].
func CheckText(field string, names ...string) *api.Error {
	for _, s := range names {
		if f := text.Name(s); f != nil {
			return problem.InvalidText(field, f)
		}
	}
	return nil
}

// CheckName validates a name in a request that is not about a task. The refuse callback builds the error.
func CheckName(refuse func(format string, args ...any) *api.Error, field, name string) *api.Error {
	if len(name) > MaxNameBytes {
		return refuse("%s has %d bytes; the limit is %d", field, len(name), MaxNameBytes)
	}
	if f := text.Name(name); f != nil {
		return refuse("%s, %v", field, f)
	}
	return CheckNames(field, name)
}

package execagent

import (
	"bytes"
	"encoding/json"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/node/api/textfile"
)

// result returns the command's output unchanged if it is JSON, and as a JSON string otherwise. It
// strips a byte-order mark and converts UTF-16. JSON in a legacy code page is left unchanged, so
// that the node rejects it and reports the invalid byte.
func result(out []byte) json.RawMessage {
	if plain, err := textfile.Read(out); err == nil {
		out = bytes.TrimSpace(plain)
	}
	if len(out) == 0 {
		return nil
	}
	if json.Valid(out) {
		return out
	}
	b, err := stable.JSON(string(out))
	if err != nil {
		return nil // a string always marshals
	}
	return b
}

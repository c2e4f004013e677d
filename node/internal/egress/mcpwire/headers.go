package mcpwire

import (
	"encoding/base64"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"strings"
)

// ErrHeaderMismatch is the error for a header that disagrees with the body.
var ErrHeaderMismatch = errors.New("a header disagrees with the body")

// IsStateless reports whether a request follows revision 2026-07-28 or a later one, which have no sessions.
func IsStateless(h http.Header) bool { return h.Get("Mcp-Protocol-Version") >= "2026-07-28" }

// CheckHeaders rejects the headers with which a server or its gateway could read the message differently.
func (m *Message) CheckHeaders(h http.Header) error {
	if !isPlainJSON(h.Values("Content-Type")) {
		return errors.New("its Content-Type is not application/json in UTF-8")
	}
	for name, values := range h {
		want := ""
		switch http.CanonicalHeaderKey(strings.ReplaceAll(name, "_", "-")) { // some servers read an underscore as a hyphen
		case "Content-Encoding":
			want = "identity"
		case "Mcp-Method":
			want = m.Method
		case "Mcp-Name":
			want = m.Name
		default:
			continue
		}
		if len(values) != 1 || decodeHeader(values[0]) != want {
			return fmt.Errorf("%w: %s must be %.64q, or absent", ErrHeaderMismatch, name, want)
		}
	}
	return nil
}

func isPlainJSON(contentTypes []string) bool {
	if len(contentTypes) != 1 {
		return false
	}
	kind, params, err := mime.ParseMediaType(contentTypes[0])
	charset := params["charset"]
	return err == nil && kind == "application/json" && (charset == "" || strings.EqualFold(charset, "utf-8"))
}

// decodeHeader decodes the form =?base64?TEXT?=, in which clients send a value that is not plain ASCII.
func decodeHeader(value string) string {
	encoded, hasPrefix := strings.CutPrefix(value, "=?base64?")
	encoded, hasSuffix := strings.CutSuffix(encoded, "?=")
	if !hasPrefix || !hasSuffix {
		return value
	}
	decoded, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return value
	}
	return string(decoded)
}

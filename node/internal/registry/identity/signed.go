package identity

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf16"
)

// algorithm is the optional prefix of a key or signature.
const algorithm = "ed25519:"

// publicKey parses a hexadecimal key, with or without the algorithm prefix.
func publicKey(text string) (k [32]byte, ok bool) {
	b, err := hex.DecodeString(strings.TrimPrefix(strings.TrimSpace(text), algorithm))
	return k, err == nil && copy(k[:], b) == len(k) && len(b) == len(k)
}

// signature decodes a hexadecimal or base64 signature; the published specifications use both. It
// returns nil if the text is invalid.
func signature(text string) []byte {
	text = strings.TrimPrefix(strings.TrimSpace(text), algorithm)
	if b, err := hex.DecodeString(text); err == nil && len(b) == ed25519.SignatureSize {
		return b
	}
	if b, err := base64.StdEncoding.DecodeString(text); err == nil && len(b) == ed25519.SignatureSize {
		return b
	}
	return nil
}

// signedBy reports whether one of keys signed the message. It accepts JSON with sorted object keys, either
// compact or with a space after each comma and colon. Some clients produce signatures that do not cover the
// payload; those are rejected.
func signedBy(message json.RawMessage, sig string, keys ...[32]byte) bool {
	b := signature(sig)
	if b == nil {
		return false
	}
	for _, spaced := range []bool{true, false} {
		text, err := canonical(message, spaced)
		if err != nil {
			return false
		}
		if slices.ContainsFunc(keys, func(k [32]byte) bool { return k != [32]byte{} && ed25519.Verify(k[:], text, b) }) {
			return true
		}
	}
	return false
}

// canonical encodes JSON like Python's json.dumps with sort_keys: ASCII only, with numbers
// unchanged.
func canonical(b []byte, spaced bool) ([]byte, error) {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return nil, err
	}
	comma, colon := ",", ":"
	if spaced {
		comma, colon = ", ", ": "
	}
	var out strings.Builder
	write(&out, v, comma, colon)
	return []byte(out.String()), nil
}

func write(out *strings.Builder, v any, comma, colon string) {
	switch v := v.(type) {
	case map[string]any:
		out.WriteByte('{')
		for i, name := range slices.Sorted(maps.Keys(v)) {
			if i > 0 {
				out.WriteString(comma)
			}
			ascii(out, name)
			out.WriteString(colon)
			write(out, v[name], comma, colon)
		}
		out.WriteByte('}')
	case []any:
		out.WriteByte('[')
		for i, x := range v {
			if i > 0 {
				out.WriteString(comma)
			}
			write(out, x, comma, colon)
		}
		out.WriteByte(']')
	case string:
		ascii(out, v)
	case nil:
		out.WriteString("null")
	default: // a bool or a json.Number
		fmt.Fprint(out, v)
	}
}

var short = map[rune]string{'"': `\"`, '\\': `\\`, '\n': `\n`, '\r': `\r`, '\t': `\t`, '\f': `\f`, '\b': `\b`}

func ascii(out *strings.Builder, s string) {
	out.WriteByte('"')
	for _, c := range s {
		switch esc, ok := short[c]; {
		case ok:
			out.WriteString(esc)
		case c >= ' ' && c <= '~':
			out.WriteRune(c)
		case c > 0xffff:
			a, b := utf16.EncodeRune(c)
			fmt.Fprintf(out, `\u%04x\u%04x`, a, b)
		default:
			fmt.Fprintf(out, `\u%04x`, c)
		}
	}
	out.WriteByte('"')
}

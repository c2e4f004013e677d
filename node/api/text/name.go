package text

import (
	"encoding/binary"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
	"unsafe"
)

// Name returns a fault if s has invalid UTF-8, control characters, or leading or trailing white
// space. Names are compared byte by byte, so these rules keep distinct names from looking
// identical.
func Name(s string) *Fault {
	if plainName(s) {
		return nil
	}
	if f := invalid(s); f != nil {
		return f
	}
	for i, c := range s {
		if isUnsafeRune(c) {
			return &Fault{i, fmt.Sprintf("%s is a control character", escape(c))}
		}
	}
	if first, _ := utf8.DecodeRuneInString(s); blank(first) && s != "" {
		return &Fault{0, "white space before the name"}
	}
	if last, n := utf8.DecodeLastRuneInString(s); blank(last) && s != "" {
		return &Fault{len(s) - n, "white space after the name"}
	}
	return nil
}

// plainName is the fast path of Name. It reports whether s is printable ASCII with no surrounding
// spaces, checking eight bytes at a time.
func plainName(s string) bool {
	n := len(s)
	if n == 0 {
		return true
	}
	if s[0] == ' ' || s[n-1] == ' ' {
		return false
	}
	b, i, odd := unsafe.Slice(unsafe.StringData(s), n), 0, uint64(0)
	for ; n-i >= 8; i += 8 {
		w := binary.LittleEndian.Uint64(b[i:])
		odd |= (w - ' '*lows) | (w + lows) | w // high bits mark control and non-ASCII bytes
	}
	for ; i < n; i++ {
		if b[i]-' ' >= 0x7f-' ' {
			return false
		}
	}
	return odd&highs == 0
}

// blank reports whether c is white space or has zero width. A byte-order mark in the middle of a
// file can end up in a name.
func blank(c rune) bool { return unicode.IsSpace(c) || c == '\uFEFF' || c == '\u200B' }

// isUnsafeRune reports whether c is a control character, a line separator or a bidirectional override.
func isUnsafeRune(c rune) bool {
	return unicode.IsControl(c) || c == '\u2028' || c == '\u2029' || c >= '\u202A' && c <= '\u202E' || c >= '\u2066' && c <= '\u2069'
}

// escape returns c as a Go escape sequence.
func escape(c rune) string {
	if c < 0x80 {
		return fmt.Sprintf(`\x%02x`, c)
	}
	return fmt.Sprintf(`\u%04x`, c)
}

// Shown returns s with control characters, line breaks and invalid UTF-8 escaped, so that it is
// safe to print on one line.
func Shown(s string) string {
	if plainName(s) || !strings.ContainsFunc(s, func(c rune) bool { return isUnsafeRune(c) || c == utf8.RuneError }) {
		return s
	}
	var b strings.Builder
	for i, c := range s {
		switch {
		case c == utf8.RuneError && !strings.HasPrefix(s[i:], "\uFFFD"):
			fmt.Fprintf(&b, `\x%02x`, s[i])
		case isUnsafeRune(c):
			b.WriteString(escape(c))
		default:
			b.WriteRune(c)
		}
	}
	return b.String()
}

// excerptBytes limits how much input an error quotes.
const excerptBytes = 60

// Excerpt returns the start of b, escaped for display.
func Excerpt(b []byte) string {
	end := ""
	if len(b) > excerptBytes {
		n := excerptBytes
		for n > excerptBytes-utf8.UTFMax && !utf8.RuneStart(b[n]) {
			n--
		}
		b, end = b[:n], "…"
	}
	return Shown(string(b)) + end
}

// Header returns an HTTP header value as UTF-8, truncated to limit bytes. A value that is not valid
// UTF-8 is decoded as Latin-1, the original HTTP encoding.
func Header(v string, limit int) string {
	if !utf8.ValidString(v) {
		latin := make([]rune, len(v))
		for i := range latin {
			latin[i] = rune(v[i])
		}
		v = string(latin)
	}
	if len(v) > limit {
		for v = v[:limit]; !utf8.ValidString(v); v = v[:len(v)-1] {
		}
	}
	return v
}

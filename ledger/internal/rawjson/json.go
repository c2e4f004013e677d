package rawjson

import (
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// EachMember calls fn for each member of the JSON object at the start of b. Names keep their quotes
// and escapes.
func EachMember(b []byte, fn func(name string, value []byte)) {
	for b = SkipSpace(b[1:]); len(b) > 0 && b[0] == '"'; {
		n := Length(b)
		name := string(b[:n])
		if b = SkipSpace(b[n:]); len(b) == 0 || b[0] != ':' {
			break
		}
		b = SkipSpace(b[1:])
		n = Length(b)
		if n == 0 {
			break
		}
		fn(name, b[:n])
		if b = SkipSpace(b[n:]); len(b) > 0 && b[0] == ',' {
			b = SkipSpace(b[1:])
		}
	}
}

// Unquote unquotes a JSON string. Escaped whitespace becomes a space, and \u escapes are left
// unchanged.
func Unquote(b []byte) (string, bool) {
	if len(b) < 2 || b[0] != '"' {
		return "", false
	}
	out := make([]byte, 0, len(b))
	for i := 1; i < len(b)-1; i++ {
		c := b[i]
		if c != '\\' || b[i+1] == 'u' {
			out = append(out, c)
			continue
		}
		i++
		switch c = b[i]; c {
		case 'n', 'r', 't', 'b', 'f':
			c = ' '
		}
		out = append(out, c)
	}
	return string(out), true
}

func IsSpace(c byte) bool { return c == ' ' || c == '\t' || c == '\n' || c == '\r' }

func SkipSpace(b []byte) []byte {
	for len(b) > 0 && IsSpace(b[0]) {
		b = b[1:]
	}
	return b
}

// Length returns the length of the JSON value at the start of b, or 0 if the value is
// unterminated. It does not validate the value.
func Length(b []byte) int {
	depth := 0
	for i := 0; i < len(b); i++ {
		switch c := b[i]; c {
		case '"':
			for i++; i < len(b) && b[i] != '"'; i++ {
				if b[i] == '\\' {
					i++
				}
			}
			if i >= len(b) {
				return 0
			}
			if depth == 0 {
				return i + 1
			}
		case '{', '[':
			depth++
		case '}', ']', ',', ':', ' ', '\t', '\n', '\r':
			if depth == 0 {
				return i
			}
			if c == '}' || c == ']' {
				if depth--; depth == 0 {
					return i + 1
				}
			}
		}
	}
	if depth > 0 {
		return 0
	}
	return len(b)
}

func Append(dst []byte, a, b string) []byte { return append(append(dst, a...), b...) }

// AppendQuoted appends s as a JSON string. Invalid UTF-8 becomes U+FFFD.
func AppendQuoted(dst []byte, s string) []byte {
	const hex = "0123456789abcdef"
	dst = append(dst, '"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			dst = append(dst, '\\', byte(r))
		case r < ' ':
			dst = append(dst, '\\', 'u', '0', '0', hex[r>>4], hex[r&15])
		default:
			dst = utf8.AppendRune(dst, r)
		}
	}
	return append(dst, '"')
}

// DecodeString decodes b if it is exactly one JSON string. Unlike Unquote, it decodes every escape.
func DecodeString(b []byte) (string, bool) {
	if len(b) < 2 || b[0] != '"' || Length(b) != len(b) {
		return "", false
	}
	var out strings.Builder
	for s := string(b[1 : len(b)-1]); s != ""; {
		plain, escape, found := strings.Cut(s, `\`)
		if out.WriteString(plain); !found || escape == "" {
			break
		}
		r, n := rune(escape[0]), 1
		if i := strings.IndexByte("bfnrt", escape[0]); i >= 0 {
			r = rune("\b\f\n\r\t"[i])
		} else if high, ok := unicodeEscape(escape); ok {
			r, n = high, 5
			if low, ok := unicodeEscape(strings.TrimPrefix(escape[n:], `\`)); ok && utf16.IsSurrogate(high) && escape[n] == '\\' {
				r, n = utf16.DecodeRune(high, low), 11
			}
		}
		out.WriteRune(r)
		s = escape[n:]
	}
	return out.String(), true
}

// unicodeEscape parses the uXXXX at the start of s.
func unicodeEscape(s string) (rune, bool) {
	if len(s) < 5 || s[0] != 'u' {
		return 0, false
	}
	n, err := strconv.ParseUint(s[1:5], 16, 16)
	return rune(n), err == nil
}

// MemberOf returns the value of an object's member, whose name is given with its quotes, or nil.
func MemberOf(object []byte, quoted string) (value []byte) {
	if b := SkipSpace(object); len(b) > 0 && b[0] == '{' {
		EachMember(b, func(name string, v []byte) {
			if name == quoted {
				value = v
			}
		})
	}
	return value
}

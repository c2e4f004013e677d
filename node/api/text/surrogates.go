package text

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"unicode/utf16"
)

// escaped is the length of a \uXXXX escape.
const escaped = 6

// replaceLoneSurrogates returns the JSON b with each unpaired surrogate escape, such as a lone \ud83d, replaced by
// U+FFFD. They occur in text that was truncated by UTF-16 code units. JSON allows them and
// encoding/json decodes them as U+FFFD, but jq rejects the whole document.
func replaceLoneSurrogates(b []byte) []byte {
	if !mayHaveUnicodeEscape(b) {
		return b
	}
	own := false
	for i := 0; ; {
		next := bytes.IndexByte(b[i:], '\\')
		if next < 0 || i+next+1 == len(b) {
			return b
		}
		i += next
		first := unit(b[i:])
		switch {
		case !utf16.IsSurrogate(first):
			i += 2 // also skips an escaped backslash
		case utf16.DecodeRune(first, unit(b[min(i+escaped, len(b)):])) != '\uFFFD':
			i += 2 * escaped
		default:
			if !own {
				b, own = bytes.Clone(b), true
			}
			i += copy(b[i:], `\ufffd`)
		}
	}
}

// mayHaveUnicodeEscape reports whether b has a backslash followed by u. It tests eight positions at a time,
// because stopping at each of the many \n and \" in a long text costs several times as much.
func mayHaveUnicodeEscape(b []byte) bool {
	first := bytes.IndexByte(b, '\\')
	if first < 0 {
		return false
	}
	for b = b[first:]; len(b) > 8; b = b[8:] {
		w := (binary.LittleEndian.Uint64(b) ^ '\\'*lows) | (binary.LittleEndian.Uint64(b[1:]) ^ 'u'*lows)
		if (w-lows)&^w&highs != 0 { // w has a zero byte
			return true
		}
	}
	return bytes.Contains(b, []byte(`\u`))
}

// unit returns the code unit of the \uXXXX escape at the start of b, or 0 if there is none.
func unit(b []byte) rune {
	var u [2]byte
	if len(b) < escaped || b[0] != '\\' || b[1] != 'u' {
		return 0
	}
	if _, err := hex.Decode(u[:], b[2:escaped]); err != nil {
		return 0
	}
	return rune(binary.BigEndian.Uint16(u[:]))
}

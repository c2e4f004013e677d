package stable

import (
	"fmt"
	"strconv"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/rangetable"
)

var unicode15 = rangetable.Assigned("15.0.0")

// Appendf is like [fmt.Appendf], but escapes the characters that are newer than Unicode 15.0. It cannot tell the verbs
// apart, so the format must use %q for every argument that can contain such a character.
func Appendf(b []byte, format string, args ...any) []byte {
	text := fmt.Sprintf(format, args...)
	copied := 0
	for i, r := range text {
		if r < utf8.RuneSelf || unicode.Is(unicode15, r) {
			continue
		}
		quoted := strconv.QuoteRuneToASCII(r)
		b = append(b, text[copied:i]...)
		b = append(b, quoted[1:len(quoted)-1]...)
		copied = i + utf8.RuneLen(r)
	}
	return append(b, text[copied:]...)
}

// Quote is like [strconv.Quote], with the escapes of [Appendf].
func Quote(s string) string { return string(Appendf(nil, "%q", s)) }

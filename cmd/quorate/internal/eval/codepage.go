package eval

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api/textfile"
)

// windows1252 has the characters of the bytes 0x80 to 0x9f, with U+FFFD for the undefined ones. All other
// bytes equal their code points.
var windows1252 = []rune("€\ufffd‚ƒ„…†‡ˆ‰Š‹Œ\ufffdŽ\ufffd\ufffd‘’“”•–—˜™š›œ\ufffdžŸ")

// misplaced matches characters that result from reading Central European, DOS or Mac text as Windows-1252.
var misplaced = regexp.MustCompile(`[\x00\x{fffd}]|[a-zA-Z][‚„†‡ˆ‰¢£¤¥¦¨¬¯³¹¼¾¿][a-z]|[a-z]{2}[ŠŒŽŸ](?:[^a-z]|[a-z]\b)`)

const (
	// punctuation lists the non-ASCII characters that often adjoin accented letters.
	punctuation = "\u00a0«»„‘’“”…–—€"
	// maxAccented is the most distinct non-ASCII characters that a Western European word has in a row.
	maxAccented = 3
)

// readTable returns the text of a table as UTF-8. converted is true if it was read as Windows-1252, which is
// Excel's default for CSV in Western Europe and the Americas.
func readTable(in io.Reader) (s string, converted bool, err error) {
	raw, err := io.ReadAll(io.LimitReader(in, textfile.MaxBytes+1))
	if err != nil {
		return "", false, err
	}
	b, err := textfile.ReadAll(bytes.NewReader(raw))
	if err == nil || len(raw) > textfile.MaxBytes {
		return string(b), false, err
	}
	if isPartlyUTF8(raw) {
		return "", false, fmt.Errorf("the file mixes UTF-8 with another encoding, or uses a multibyte code page: %w", err)
	}
	var out strings.Builder
	for _, c := range raw {
		if c >= 0x80 && c < 0xa0 {
			out.WriteRune(windows1252[c-0x80])
		} else {
			out.WriteRune(rune(c))
		}
	}
	if s = out.String(); hasForeignWord(s) || misplaced.MatchString(s) {
		return "", false, fmt.Errorf("the file seems to use a code page other than Windows-1252: %w", err)
	}
	return s, true, nil
}

// isPartlyUTF8 reports whether b has more valid UTF-8 sequences than chance explains. In Windows-1252, ß“ is
// such a sequence, but those of Latin letters and punctuation practically never occur.
func isPartlyUTF8(b []byte) bool {
	valid, invalid := 0, 0
	for len(b) > 0 {
		c, n := utf8.DecodeRune(b)
		switch {
		case n > 1 && (c <= 0xff || c >= 0x2000 && c <= '€'):
			return true
		case n > 1:
			valid++
		case c == utf8.RuneError:
			invalid++
		}
		b = b[n:]
	}
	return valid > invalid
}

// hasForeignWord reports whether s has a long run of non-ASCII characters, as Cyrillic, Greek or East Asian
// text has when it is read as Windows-1252.
func hasForeignWord(s string) bool {
	run := ""
	for _, c := range s {
		if c < utf8.RuneSelf {
			run = ""
		} else if !strings.ContainsRune(punctuation, c) && !strings.ContainsRune(run, c) {
			if run += string(c); utf8.RuneCountInString(run) > maxAccented {
				return true
			}
		}
	}
	return false
}

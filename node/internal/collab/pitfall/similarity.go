package pitfall

import (
	"crypto/sha256"
	"encoding/binary"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

const (
	maxWordBytes = 48 // longer words are truncated
	longNumber   = 4  // words with this many digits are ignored, because they vary between reports
	idBytes      = 7  // words of this length are also ignored if at least a third is digits
	alikeTenths  = 8  // Jaccard similarity, in tenths, at which two texts are alike
)

// eachWord calls fn for each lowercased word of s, up to limit words. The slice passed to fn is valid only
// during the call. In scripts written without spaces, each character is a word. Long numbers and IDs are
// skipped unless withIDs is set.
func eachWord(s string, limit int, withIDs bool, fn func([]byte)) {
	var buf [maxWordBytes + utf8.UTFMax]byte
	word, digits := buf[:0], 0
	end := func() {
		if len(word) > 0 && (withIDs || digits < longNumber && (len(word) < idBytes || digits*3 < len(word))) {
			fn(word)
			limit--
		}
		word, digits = buf[:0], 0
	}
	for _, r := range s {
		if limit <= 0 {
			return
		}
		switch {
		case r >= 'a' && r <= 'z':
		case r >= 'A' && r <= 'Z':
			r += 'a' - 'A'
		case r >= '0' && r <= '9':
			digits++
		case r < utf8.RuneSelf:
			end()
			continue
		case unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Thai):
			end()
			word = utf8.AppendRune(word, r)
			end()
			continue
		case unicode.IsLetter(r):
			r = unicode.ToLower(r)
		default:
			end()
			continue
		}
		if len(word) < maxWordBytes {
			word = utf8.AppendRune(word, r)
		}
	}
	if limit > 0 {
		end()
	}
}

// wordSet holds the sorted hashes of a text's words. It is much faster to compare than a map.
type wordSet []uint64

// wordsOf returns the words that stay the same between reports of one problem.
func wordsOf(limit int, texts ...string) wordSet { return hashWords(limit, false, texts) }

// searchTerms returns all words, so that a search finds any error code or number.
func searchTerms(limit int, texts ...string) wordSet { return hashWords(limit, true, texts) }

func hashWords(limit int, withIDs bool, texts []string) wordSet {
	set := make(wordSet, 0, 16)
	for _, s := range texts {
		eachWord(s, limit, withIDs, func(w []byte) {
			h := uint64(14695981039346656037) // FNV-1a
			for _, c := range w {
				h = (h ^ uint64(c)) * 1099511628211
			}
			set = append(set, h)
		})
	}
	slices.Sort(set)
	return slices.Compact(set)
}

// shared returns the number of words in both sets.
func (a wordSet) shared(b wordSet) (n int) {
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0] < b[0]:
			a = a[1:]
		case a[0] > b[0]:
			b = b[1:]
		default:
			a, b, n = a[1:], b[1:], n+1
		}
	}
	return n
}

// signature is the part of an error text that identifies the problem.
type signature struct {
	words wordSet
	codes string // see codesOf
}

func signatureOf(text string) signature { return signature{wordsOf(taskWords, text), codesOf(text)} }

// alike reports whether two texts have the same error codes, and share at least alikeTenths tenths of
// their words.
func alike(a, b signature) bool {
	both := a.words.shared(b.words)
	return a.codes == b.codes && both > 0 && 10*both >= alikeTenths*(len(a.words)+len(b.words)-both)
}

// idOf derives a pitfall's ID. It ignores punctuation, case and long numbers other than error codes, so
// concurrent reports that differ only in those are merged.
func idOf(fleet, tool, text string) uint64 {
	var b strings.Builder
	b.WriteString(fleet + "\x00" + strings.ToLower(tool))
	words := 0
	eachWord(text, len(text)+1, false, func(w []byte) { b.WriteByte(0); b.Write(w); words++ })
	if words == 0 {
		b.WriteString("\x00\x00" + text)
	}
	if codes := codesOf(text); codes != "" {
		b.WriteString("\x01" + codes)
	}
	sum := sha256.Sum256([]byte(b.String()))
	return binary.BigEndian.Uint64(sum[:])
}

// codePatterns match an error code in their first group. They leave out the numbers that vary between
// reports of one problem: lines, ports, process IDs, addresses and durations.
var codePatterns = sync.OnceValue(func() (list []*regexp.Regexp) {
	for _, pattern := range []string{
		`\b([A-Z]{1,6}-?\d{3,5}(?:-\d{4,7})?)\b`, // TS2307, E0382, ORA-00942, CVE-2024-3094
		`(?i)\b(?:error|warning)[ :\[(]+([a-z]{1,6}\d{3,5})\b`,
		`(?i)\b(ts\(\d{4,5})\)`,
		`(?i)\b(?:error|err|errno|winerror|code|status|statuscode|status_code|sqlstate|signal|exit|exited(?: with)?|returned|http(?:/[\d.]+)?)["' :=#\[(]+(-?\d[0-9A-Z]{0,4})(?:[^\w.:-]|[.:-](?:\D|$)|$)`,
		`(?i)\b(0x[8c][0-9a-f]{7})\b`,                               // HRESULT and NTSTATUS
		`\b([A-Z][A-Z0-9]*(?:_[A-Z0-9]+)+)\b`,                       // ERR_MODULE_NOT_FOUND, DEADLINE_EXCEEDED
		`\b(SIG(?:ABRT|BUS|FPE|HUP|ILL|INT|KILL|PIPE|SEGV|TERM))\b`, // signals
		`\b(E(?:ACCES|ADDR[A-Z]+|AGAIN|BADF|BUSY|CONN[A-Z]+|EXIST|HOST[A-Z]+|INTEGRITY|INVAL|IO|ISDIR|LOOP|MFILE|NET[A-Z]+|NO(?:ENT|MEM|SPC|TDIR|TEMPTY|TFOUND)|PERM|PIPE|RESOLVE|ROFS|TIMEDOUT|XDEV))\b`,
	} {
		list = append(list, regexp.MustCompile(pattern))
	}
	return list
})

// statusWord matches a word that may be an HTTP error status.
var statusWord = regexp.MustCompile(`^[45]\d\d$`)

// quantityWords lists the words that mark a neighboring number as a position or an amount.
var quantityWords = strings.Fields("line lines row rows column col offset port pid position index attempt ms s sec seconds bytes kb mb gb tokens files items")

// codesOf returns the error codes in a text, in lower case, sorted and separated by spaces.
func codesOf(text string) string {
	var codes []string
	for _, pattern := range codePatterns() {
		for _, m := range pattern.FindAllStringSubmatch(text, -1) {
			codes = append(codes, strings.ToLower(strings.Replace(m[1], "(", "", 1)))
		}
	}
	words := strings.Fields(strings.ToLower(text))
	for i := range words {
		words[i] = strings.Trim(words[i], `"'()[]<>,.;:!`)
	}
	isQuantity := func(i int) bool { return i >= 0 && i < len(words) && slices.Contains(quantityWords, words[i]) }
	for i, w := range words {
		if statusWord.MatchString(w) && !isQuantity(i-1) && !isQuantity(i+1) {
			codes = append(codes, w)
		}
	}
	slices.Sort(codes)
	return strings.Join(slices.Compact(codes), " ")
}

package pitfall

import (
	"regexp"
	"slices"
	"strings"
	"sync"
)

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

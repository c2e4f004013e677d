package manual

import (
	"regexp"
	"strings"
)

// minSummaryWords is the length below which a summary takes the next sentence too.
const minSummaryWords = 12

var (
	sentence = regexp.MustCompile(`.+?([.?] |$)`)
	// exampleLine matches a whole quorate command, without its prompt and comment.
	exampleLine = regexp.MustCompile(`(?m)^(?:\$ )?(quorate [^#\\\n]*?)(?: +#.*)?$`)
)

// summary returns a section's first sentences. If the section begins with a table, or the query names one of
// its flags, it returns the best row instead.
func (s section) summary(query string) string {
	if row := s.flagRow(query); row != "" {
		return rowText(row)
	}
	text := s.firstParagraph()
	if strings.HasPrefix(text, "|") {
		return rowText(bestRow(text, terms(query)))
	}
	summary := ""
	for _, next := range sentence.FindAllString(strings.Join(strings.Fields(plain(text)), " "), -1) {
		introducesCode := summary != "" && strings.HasSuffix(next, ":")
		if introducesCode || len(strings.Fields(summary)) >= minSummaryWords {
			break
		}
		summary += next
	}
	return summary
}

// firstParagraph returns the section's first paragraph, list item or table.
func (s section) firstParagraph() (text string) {
	for _, b := range blocks(image.ReplaceAllString(s.body, "")) {
		isText := strings.TrimSpace(b) != "" && !strings.HasPrefix(b, "```")
		if text != "" && (!isText || item.MatchString(b)) {
			break
		}
		if isText {
			text += item.ReplaceAllString(b, "")
		}
	}
	return text
}

// flagRow returns the table row of the flag that a query such as "task-retention" names, or "".
func (s section) flagRow(query string) string {
	if !strings.Contains(query, "-") {
		return ""
	}
	cell := "| `--" + strings.TrimLeft(query, "-")
	for row := range strings.Lines(s.body) {
		if strings.Contains(row, cell) {
			return row
		}
	}
	return ""
}

// bestRow returns the first row of a table's body that has the most wanted terms.
func bestRow(table string, want []string) (best string) {
	_, rows, _ := strings.Cut(table, "-|\n")
	most := -1.0
	for row := range strings.Lines(rows) {
		if n := count(want, terms(plain(row))...); n > most {
			best = row
			most = n
		}
	}
	return best
}

// rowText returns the first and the last cell of a row, which are its subject and its explanation.
func rowText(row string) string {
	list := cells(row)
	return strings.TrimSuffix(list[0], ".") + ": " + list[len(list)-1]
}

// example returns the first quorate command in the section's code blocks, or "".
func (s section) example() string {
	for _, b := range blocks(s.body) {
		if m := exampleLine.FindStringSubmatch(b); m != nil && strings.HasPrefix(b, "```") {
			return m[1]
		}
	}
	return ""
}

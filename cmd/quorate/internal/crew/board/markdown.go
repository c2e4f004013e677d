package board

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

// The kinds of a block.
const (
	textBlock    = iota // one line, with the indented lines and code fences that follow it
	itemBlock           // a top-level list item, with everything that is nested in it
	headingBlock        // an ATX or setext heading
	tableBlock          // all rows of a table
	labelBlock          // a line that introduces the blocks after it, such as "Done:"
	noteBlock           // a quotation, a code fence on its own, or a block after a label such as "Rules:"
	otherBlock          // a comment or a horizontal rule
)

// A block is a range of a Markdown file's lines.
type block struct {
	kind     int
	from, to int    // indexes of the first line, and of the line after the last that has text
	text     string // the first line without its marker
	level    int    // a heading's level, or the indentation of any other block
	checkbox bool
	status   string // the reason to skip it, or "" if it is open
	labelled bool   // it follows a label with a status
}

func (b block) isItem() bool { return b.kind == itemBlock }

var (
	headingLine = lazyregexp.New(`^(#{1,6})(?:[\t\pZ]+(.*?))?(?:[\t\pZ]+#+)?$`)
	listMarker  = lazyregexp.New(`^(?:[-*+•◦▪–]|[0-9]{1,9}[.)])(?:[\t\pZ]+|$)`)
	checkbox    = lazyregexp.New(`^(?:[-*]?\[\pZ?([xX✓✔~/>!?-]?)\pZ?\](?:[\t\pZ]+|$))`)
	tableRule   = lazyregexp.New(`^[ |:]*-[ :-]*\|[ |:-]*$`)
	fenceLine   = lazyregexp.New("^(?:(`{3,})[^`]*|(~{3,}).*)$")
	ruleLine    = lazyregexp.New(`^(?:(?:- *){3,}|(?:\* *){3,}|(?:_ *){3,}|={3,})$`)
	underline   = lazyregexp.New(`^(?:={2,}|-{2,})$`)
	labelLine   = lazyregexp.New(`:$|^\*\*[^*]+\*\*$|</summary>$|^</details>$`)
	htmlTag     = lazyregexp.New(`</?\w+( open)?>`)
	colorCode   = lazyregexp.New(`\x1b\[[0-9;]*[mK]`)
	yamlKey     = lazyregexp.New(`^[a-z_-]+:`)
)

// splitLines splits text at any line ending, and removes trailing white space and the color codes of text
// that was copied from a terminal.
func splitLines(s string) []string {
	lines := strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(colorCode().ReplaceAllString(s, "")), "\n")
	for i, line := range lines {
		// Concatenated files have a byte-order mark in the middle.
		lines[i] = strings.TrimRightFunc(strings.TrimPrefix(line, "\ufeff"), unicode.IsSpace)
	}
	return lines
}

// unindent returns a line's indentation in columns, and the rest of it.
func unindent(line string) (columns int, rest string) {
	rest = strings.TrimLeftFunc(line, unicode.IsSpace)
	for _, r := range line[:len(line)-len(rest)] {
		if columns++; r == '\t' {
			columns = (columns + 3) / 4 * 4
		}
	}
	return columns, rest
}

// scan divides the lines from index i into blocks. Every line with text, except a horizontal rule, is in one block.
func scan(lines []string, i int) (blocks []block, err error) {
	for open := false; i < len(lines); { // open: the last block can take more lines
		indent, rest := unindent(lines[i])
		if rest == "" {
			i++
			continue
		}
		b, err := blockAt(lines, i)
		if err != nil {
			return nil, err
		}
		switch i = b.to; {
		case open && continues(&blocks[len(blocks)-1], b, lines):
			blocks[len(blocks)-1].to = b.to
		case indent < 4 && ruleLine().MatchString(rest):
			open = false
		default:
			blocks = append(blocks, b)
			open = b.kind == itemBlock || b.kind == textBlock
		}
	}
	return blocks, nil
}

// frontMatter returns the number of lines of YAML front matter.
func frontMatter(lines []string) int {
	if len(lines) < 3 || lines[0] != "---" || !yamlKey().MatchString(cmp.Or(lines[1], lines[2])) {
		return 0
	}
	if end := slices.Index(lines[1:], "---"); end >= 0 {
		return end + 2
	}
	return 0
}

// blockAt returns the shortest block that begins at line i, which has text.
func blockAt(lines []string, i int) (b block, err error) {
	indent, rest := unindent(lines[i])
	b = block{kind: textBlock, from: i, to: i + 1, text: rest, level: indent}
	heading := headingLine().FindStringSubmatch(rest)
	switch marker := listMarker().FindString(rest); {
	case fenceLine().MatchString(rest):
		b.kind = noteBlock
		b.to, err = fenceEnd(lines, i, rest)
	case strings.HasPrefix(rest, "<!--"):
		n := slices.IndexFunc(lines[i:], func(line string) bool { return strings.Contains(line, "-->") })
		if b.kind, b.to = otherBlock, i+n+1; n < 0 {
			err = fmt.Errorf("line %d: the comment is not closed; add -->", i+1)
		}
	case strings.Contains(rest, "|") && i+1 < len(lines) && tableRule().MatchString(lines[i+1]):
		b.kind = tableBlock
		for b.to < len(lines) && strings.Contains(lines[b.to], "|") && !listMarker().MatchString(lines[b.to]) {
			b.to++
		}
	case rest[0] == '>':
		b.kind = noteBlock
	case rest[0] == '|' || rest == "<details>" || ruleLine().MatchString(rest):
		b.kind = otherBlock
	case heading != nil:
		b.kind, b.level, b.text = headingBlock, len(heading[1]), heading[2]
	case marker != "" || checkbox().MatchString(rest):
		if b.kind, b.text = itemBlock, rest[len(marker):]; fenceLine().MatchString(b.text) {
			b.to, err = fenceEnd(lines, i, b.text)
		}
	case i+1 < len(lines) && underline().MatchString(lines[i+1]) && (i == 0 || lines[i-1] == ""):
		if b.kind, b.level, b.to = headingBlock, 1, i+2; lines[i+1][0] == '-' {
			b.level = 2
		}
	}
	if m := checkbox().FindStringSubmatch(b.text); m != nil {
		b.text, b.checkbox, b.status = b.text[len(m[0]):], true, checkboxStatus(m[1])
	}
	b.status = cmp.Or(b.status, markedStatus(b.text))
	return b, err
}

// countCheckboxes counts the list items with a checkbox, at any depth.
func countCheckboxes(lines []string) (open, closed int) {
	for _, line := range lines {
		_, rest := unindent(line)
		switch m := checkbox().FindStringSubmatch(rest[len(listMarker().FindString(rest)):]); {
		case m == nil, strings.Contains(rest, "] I "): // an issue form's "I have searched for duplicates"
		case m[1] == "":
			open++
		default:
			closed++
		}
	}
	return open, closed
}

// fenceEnd returns the index of the line after the code fence that opening begins at line i.
func fenceEnd(lines []string, i int, opening string) (int, error) {
	m := fenceLine().FindStringSubmatch(opening)
	fence := m[1] + m[2]
	for k := i + 1; k < len(lines); k++ {
		if _, rest := unindent(lines[k]); strings.HasPrefix(rest, fence) && strings.Trim(rest, fence[:1]) == "" {
			return k + 1, nil
		}
	}
	return 0, fmt.Errorf("line %d: the code fence is not closed; add a line with %.20s", i+1, fence)
}

// continues reports whether b belongs to last, which is a list item or a line of text.
func continues(last *block, b block, lines []string) bool {
	indent, rest := unindent(lines[b.from])
	switch {
	case fenceLine().MatchString(rest):
		return true
	case last.kind == textBlock && b.kind == itemBlock: // an indented list below an introduction
		return false
	case indent >= last.level+2:
		return true
	case b.kind != textBlock || b.from != last.to:
		return false
	case last.kind == textBlock:
		return wrapsSentence(last.text, lines[b.from-1], rest)
	}
	// A wrapped line needs no indentation, but "Later:" between two lists is not one.
	return !labelLine().MatchString(rest)
}

// minWrapped is the length from which a line may have been wrapped.
const minWrapped = 50

// wrapsSentence reports whether next continues a sentence that begins in first and was wrapped after previous.
func wrapsSentence(first, previous, next string) bool {
	begin, _ := utf8.DecodeRuneInString(first)
	resume, _ := utf8.DecodeRuneInString(next)
	return unicode.IsUpper(begin) && unicode.IsLower(resume) && len(previous) >= minWrapped
}

// body returns the lines of b after the first, without their common indentation.
func (b block) body(lines []string) []string {
	body, common := slices.Clone(lines[b.from+1:b.to]), -1
	for _, line := range body {
		if indent, rest := unindent(line); rest != "" && (common < 0 || indent < common) {
			common = indent
		}
	}
	for i, line := range body {
		columns := 0
		body[i] = strings.TrimLeftFunc(line, func(r rune) bool { // keeps the tabs of code
			if columns >= common {
				return false
			}
			if columns++; r == '\t' {
				columns = (columns + 3) / 4 * 4
			}
			return true
		})
	}
	return body
}

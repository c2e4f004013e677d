package board

// Without checkboxes, notes and tasks have the same syntax. But authors write their tasks alike, so a part in
// another form may be a note. These checks never change a reading. They only stop it: a wrong suspicion costs
// a flag, whereas a wrong task costs a paid turn. A note in exactly the form of the tasks is not detected.

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

// maxTaskParagraphs is the length above which an unmarked heading may be a category with a task per paragraph.
const maxTaskParagraphs = 3

// numberedTitle matches text that begins with a number or an ID.
var numberedTitle = lazyregexp.New(`^[^\pL\d]*(?:\d+[.):]|#\d|[A-Z]+-?\d|\pL+ \d+:)`)

// A candidate is the source of an entry.
type candidate struct {
	block
	hasBody bool
	owner   *outline // the section that it is in, or that it heads
	intro   block    // the last text before it in that section
}

// marked reports whether c identifies itself as a task.
func (c candidate) marked() bool {
	return namesTask(c.text) || c.kind == headingBlock && c.owner.role == taskRole
}

// checkUniform returns an [AmbiguousError] if the tasks of a file without checkboxes differ in form.
func (p *parser) checkUniform(root *outline) error {
	if len(p.candidates) == 0 || len(p.Entries) > MaxFileTasks {
		return nil
	}
	switch {
	case p.Split == SplitList:
		return p.checkLists(root)
	case p.Split == SplitLines:
		return p.checkLines()
	case p.Split == SplitHeadings && !root.hasCheckboxHeading():
		return p.checkHeadings(root)
	}
	return nil
}

func (o *outline) hasCheckboxHeading() bool {
	return o.head.checkbox || slices.ContainsFunc(o.children, (*outline).hasCheckboxHeading)
}

func (p *parser) doubt(c candidate, reason string) error {
	return p.ambiguous(c.from+1, "is a task ("+reason+")", p.Split)
}

func (p *parser) differs(c, other candidate, difference string) error {
	return p.doubt(c, fmt.Sprintf("unlike line %d, %s", other.from+1, difference))
}

func (p *parser) checkHeadings(root *outline) error {
	unmarked := slices.DeleteFunc(slices.Clone(p.candidates), candidate.marked)
	numbered := slices.IndexFunc(p.candidates, func(c candidate) bool { return numberedTitle().MatchString(c.text) })
	for _, c := range unmarked {
		for _, other := range p.candidates {
			switch {
			case other.hasBody && !c.hasBody:
				return p.differs(c, other, "it has no text below it")
			case other.level > c.level:
				return p.differs(c, other, "it is on the level of the sections")
			}
		}
		switch {
		case c.owner.beginsWithDashes():
			return p.ambiguous(c.from+1, "is one task", SplitHeadings, SplitLines)
		case c.owner.title && p.countParagraphs(root) == 0, numberedTitle().MatchString(c.text):
		case strings.HasSuffix(c.text, ":"):
			return p.doubt(c, "it has the form of a caption")
		case numbered >= 0:
			return p.differs(c, p.candidates[numbered], "it has no number")
		case len(p.candidates) == 1:
			return p.doubt(c, "no other heading is a task")
		case 2*len(unmarked) < len(p.candidates):
			return p.doubt(c, `most other headings have acceptance criteria or a verb such as "Fix"`)
		case p.countParagraphs(c.owner) > maxTaskParagraphs:
			return p.doubt(c, "each of its paragraphs may be a task")
		}
	}
	return nil
}

// beginsWithDashes reports whether the text below a heading is a list without spaces after its bullets.
func (o *outline) beginsWithDashes() bool {
	return len(o.blocks) > 1 && strings.HasPrefix(o.blocks[0].text, "-") && strings.HasPrefix(o.blocks[1].text, "-")
}

func (p *parser) countParagraphs(o *outline) (n int) {
	for i, b := range o.blocks {
		if b.kind == textBlock && (i == 0 || p.followsBlank(b)) {
			n++
		}
	}
	return n
}

func (p *parser) followsBlank(b block) bool { return b.from > 0 && p.lines[b.from-1] == "" }

// checkLines tells a task per line from prose, which has captions and paragraphs of several lines.
func (p *parser) checkLines() error {
	var spaced, adjacent bool
	for i, c := range p.candidates {
		if words(c.text) == "" || strings.HasSuffix(c.text, ":") && !c.hasBody || p.isBanner(c.from) {
			return p.doubt(c, "it has the form of a caption")
		}
		if i > 0 && isURL(c.text) && !isURL(p.candidates[i-1].text) {
			return p.differs(c, p.candidates[i-1], "it is only a link")
		}
		if i > 0 {
			spaced = spaced || p.followsBlank(c.block)
			adjacent = adjacent || p.candidates[i-1].to == c.from
		}
		if c.hasBody {
			indent, rest := unindent(p.lines[c.from+1])
			adjacent = adjacent || rest != "" && indent <= c.level
		}
	}
	if i := slices.IndexFunc(p.candidates, func(c candidate) bool { return !c.marked() }); i >= 0 && spaced && adjacent {
		return p.doubt(p.candidates[i], "the file has paragraphs of several lines")
	}
	return nil
}

// isBanner reports whether line i is between two equal rules, like a title in reStructuredText.
func (p *parser) isBanner(i int) bool {
	if i == 0 || i+1 == len(p.lines) || i > 1 && p.lines[i-2] != "" {
		return false
	}
	return p.lines[i-1] == p.lines[i+1] && underline().MatchString(p.lines[i-1])
}

func isURL(text string) bool { return strings.Contains(text, "://") && !strings.Contains(text, " ") }

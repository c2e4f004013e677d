package board

// Without checkboxes, notes and tasks have the same syntax. The checks in this file never change a reading.
// They only stop it, so a wrong suspicion costs a flag, whereas a wrong task costs a paid turn.

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

// AmbiguousError reports a file that [Parse] reads only with an explicit split.
type AmbiguousError struct {
	Line     int
	Text     string   // of that line
	Question string   // a statement about the line that may be true
	Splits   []string // the split if it is true, and the split if it is false, if there is one
}

func (e *AmbiguousError) Error() string {
	otherwise := `move it below a heading "Notes"`
	if len(e.Splits) > 1 {
		otherwise = "--split " + e.Splits[1]
	}
	return fmt.Sprintf("line %d: cannot tell whether %q %s, so nothing was added; pass --split %s if so, or else %s",
		e.Line, e.Text, e.Question, e.Splits[0], otherwise)
}

// PrintReadings lists the tasks that each split finds in the file, with the command that adds them.
func (e *AmbiguousError) PrintReadings(w io.Writer, content []byte, command string) {
	for _, split := range e.Splits {
		f, err := Parse(content, split)
		if err != nil {
			display.Say(w, "With --split %s, the file is rejected: %v\n\n", split, err)
			continue
		}
		display.Say(w, "With --split %s, the file has %s:\n", split, count(len(f.Entries), "task"))
		for _, entry := range f.Entries {
			display.Say(w, "  line %d: %s\n", entry.Line, entry.Title())
		}
		display.Say(w, "To add these tasks, run: %s --split %s\n\n", command, split)
	}
}

func (p *parser) ambiguous(line int, question string, splits ...string) error {
	return &AmbiguousError{Line: line, Text: shorten(p.lines[line-1]), Question: question, Splits: splits}
}

// These match the result of [words].
var (
	workCaption = lazyregexp.New(`\b(?:bugs|issues|problems|features|tasks|to ?dos?|backlog|fixes|improvements|enhancements|wishlist|debt|miscellaneous|various)$`)
	metaCaption = lazyregexp.New(`^(?:how (?:we|to|this|it|i|items|tasks|work)|why|who|where|about|ways? of|working (?:agreements?|with|on this)|see also|notes? (?:on|for|about|to)|order of)\b|` +
		`\b(?:principles|conventions|guidelines|agreements|philosophy|sequencing|prioriti[sz]ation|thoughts|remarks|lessons learned|not adopted|this (?:file|list|backlog|document))\b|` +
		`^(?:(?:our|the|team|dev|development|review|work|fix|suggested|recommended|proposed|implementation|execution|priority|useful|related|key|tech|final|closing|general|other) )*` +
		`(?:process|order|ordering|sequence|links|stack|decisions|assumptions|notes|conclusion|purpose|vision|glossary|contributing|contributors|maintainers|credits|timeline)(?: of .*)?$`)
	// vagueCaption may also name a part of the product.
	vagueCaption = lazyregexp.New(`^(?:\S+ )?(?:workflow|process|policy|team|people|contacts?|resources|status|scope|format|labels|priorities|architecture|history|changelog|licen[sc]e)$`)
	noteOpening  = lazyregexp.New(`^(?:we|our|i|you|if you|each|every|everyone|always|never|this (?:file|list|document|is)|these|here|(?:please )?see|thanks|copyright|last updated|https?)\b`)
	statement    = lazyregexp.New(`^(?:\S+ ){1,4}(?:is|are|means|gets?|goes|lives?|happens?|uses)\b|\b(?:items?|tasks?|tickets?|prs?|pull requests?|commits|merging|reviews?|sprints?|stand ?ups?|backlog)\b`)
	demand       = lazyregexp.New(`\b(?:should|needs?|want|could|would|wrong|broken|slow|missing|fails?|crash(?:es)?|not|\w+n t|too|ignored|flaky)\b`)
)

// labelledTitle matches a title that begins with a number or an ID.
var labelledTitle = lazyregexp.New(`^[^\pL\d]*(?:\d+[.):]|#\d|[A-Z]+-?\d|(?i:task|issue|bug|feature|story|ticket)\W+\d)`)

// A candidate is the source of an entry.
type candidate struct {
	block
	hasBody bool
	owner   *outline // the section that it is in, or that it heads
	intro   string   // the last text before it in that section

	// These are computed once, because every candidate is compared with all others.
	subject    string // the words of its title, without a leading verb
	numbered   bool   // its title begins with a number or an ID
	inTaskList bool   // its section has a name such as "Tasks"
}

func (c *candidate) analyse() {
	c.subject = words(c.text)
	if c.namesTask() {
		_, c.subject, _ = strings.Cut(c.subject, " ")
	}
	c.numbered = labelledTitle().MatchString(c.text)
	c.inTaskList = listWords().MatchString(words(shorten(c.owner.head.text)))
}

// checkReading returns an [AmbiguousError] if a file without checkboxes has an entry that may be a note.
func (p *parser) checkReading() error {
	if p.Split == SplitCheckboxes || len(p.Entries) > MaxFileTasks {
		return nil
	}
	for i := range p.candidates {
		p.candidates[i].analyse()
	}
	lists := splitLists(p.candidates)
	for _, list := range lists {
		for i, c := range list {
			suspect := false
			switch {
			case c.checkbox:
			case c.kind == headingBlock:
				suspect = p.suspectHeading(c)
			case c.kind == textBlock:
				suspect = suspectLine(c)
			case p.suspectItem(c):
				suspect = true
			case i == 0 && len(lists) > 1:
				suspect = p.suspectList(list)
			}
			if suspect {
				return p.ambiguous(c.from+1, "is a task", p.Split)
			}
		}
	}
	return nil
}

// splitLists groups the candidates that no heading or text separates.
func splitLists(all []candidate) (lists [][]candidate) {
	start := 0
	for i, c := range all {
		if i+1 == len(all) || all[i+1].owner != c.owner || all[i+1].intro != c.intro {
			lists = append(lists, all[start:i+1])
			start = i + 1
		}
	}
	return lists
}

// most reports whether more than half of the candidates have a property.
func most(list []candidate, has func(candidate) bool) bool {
	n := 0
	for _, c := range list {
		if has(c) {
			n++
		}
	}
	return 2*n > len(list)
}

func (c candidate) namesTask() bool { return namesTask(c.text) }

func (c candidate) hasLabel() bool { return c.numbered }

// describes reports whether c states a fact or a custom, and asks for no change.
func (c candidate) describes() bool {
	text := words(c.text)
	states := noteOpening().MatchString(text) || statement().MatchString(text)
	return states && !c.namesTask() && !demand().MatchString(text)
}

// captioned reports whether the label above c or the heading of its section matches.
func (c candidate) captioned(match func(string) bool) bool {
	return labelLine().MatchString(c.intro) && match(captionWords(c.intro)) || !c.owner.title && match(captionWords(c.owner.head.text))
}

// captionWords returns the words of a heading or label without a remark in parentheses.
func captionWords(text string) string {
	name, _, _ := strings.Cut(text, " (")
	return words(name)
}

// suspectList reports whether one of several lists may hold notes.
func (p *parser) suspectList(list []candidate) bool {
	first := list[0]
	switch {
	case first.captioned(metaCaption().MatchString):
		return true
	case first.captioned(workCaption().MatchString), first.captioned(groupWords().MatchString), most(list, candidate.namesTask):
		return false
	case first.captioned(vagueCaption().MatchString), most(list, candidate.describes):
		return true
	case slices.ContainsFunc(list, candidate.namesTask):
		return false
	}
	// Nothing marks this list as work. It stands out if the file marks its other tasks.
	return slices.ContainsFunc(p.candidates, func(other candidate) bool {
		if other.owner == first.owner {
			return false
		}
		preamble := first.owner.title || first.owner.head.text == ""
		besideTasks := other.owner.head.level == first.owner.head.level && other.inTaskList
		return preamble || besideTasks
	}) || most(p.candidates, candidate.hasLabel) && !first.hasLabel()
}

// suspectHeading reports whether a heading names notes or a category, or lacks the form of most other tasks.
func (p *parser) suspectHeading(c candidate) bool {
	name := captionWords(c.text)
	switch {
	case c.namesTask():
		return false
	case !c.hasBody && slices.ContainsFunc(p.candidates, func(other candidate) bool { return other.hasBody }):
		return !c.hasLabel()
	case metaCaption().MatchString(name):
		return true
	case c.owner.role == taskRole, c.hasLabel():
		return false
	case workCaption().MatchString(name) && strings.Count(name, " ") < 2, vagueCaption().MatchString(name) && !strings.Contains(name, " "):
		return true
	}
	return p.namesOtherTasks(c) || most(p.candidates, func(other candidate) bool {
		deeper := other.kind == headingBlock && other.level > c.level
		return other.hasLabel() || deeper
	})
}

// namesOtherTasks reports whether a heading's text mentions most other tasks, as a summary or a plan does.
func (p *parser) namesOtherTasks(c candidate) bool {
	body := " " + words(strings.Join(p.lines[c.to:c.owner.end], " ")) + " "
	return most(p.candidates, func(other candidate) bool {
		return other.from != c.from && strings.Contains(body, " "+other.subject+" ")
	})
}

// suspectLine reports whether a line of plain text may be an introduction or a remark.
func suspectLine(c candidate) bool {
	text := words(c.text)
	introduces := strings.HasSuffix(c.text, ":") && !c.hasBody
	remark := noteOpening().MatchString(text) && !demand().MatchString(text)
	return introduces || remark || text == ""
}

// suspectItem reports whether an item's asterisk may be the border of a banner, or a heading of an Emacs outline.
func (p *parser) suspectItem(c candidate) bool {
	return c.text == "*" || c.hasBody && strings.HasPrefix(p.lines[c.from+1], "** ")
}

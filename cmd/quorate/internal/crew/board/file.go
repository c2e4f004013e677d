package board

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

// Limits of a backlog file.
const (
	MaxFileBytes  = 4 << 20
	MaxFileTasks  = 1000
	MaxTextBytes  = 128 << 10 // of a task or a reply; as JSON it fits a task's input and a step's value
	maxTitleRunes = 120       // a longer first line is shortened in the title, but not in the prompt
)

// The ways to split a file into tasks.
const (
	SplitAuto     = "auto"
	SplitList     = "list"     // every top-level list item
	SplitHeadings = "headings" // every heading with its body, and the list items outside them
	SplitLines    = "lines"    // every line and list item
)

// An Entry is a task that has not been added yet.
type Entry struct {
	Line    int    // in the file, from 1
	Text    string // the request; its first line is the title
	Section string // the headings that group it with others, or ""
}

// Skipped is text of a file that is in no task.
type Skipped struct {
	Line     int    `json:"line"`
	LastLine int    `json:"last_line"`
	Reason   string `json:"reason"`
	Text     string `json:"text"` // the start of the first line
}

// The values of [Skipped.Reason].
const (
	skipDone    = "done"
	skipHeading = "heading"
	skipOther   = "not a task"
	skipEmpty   = "empty"
)

// File is a parsed backlog file.
type File struct {
	Split   string // never SplitAuto
	Entries []Entry
	Skipped []Skipped
}

// Headings whose wording tells their role.
var (
	taskHeading   = lazyregexp.New(`(?i)^\W*(?:\d+\W+)?(?:(?:add|allow|change|convert|create|delete|fix|handle|implement|improve|make|migrate|move|refactor|remove|rename|replace|show|support|update|upgrade|use|write)\s|task\W+\d)`)
	detailHeading = lazyregexp.New(`(?i)^\W*(?:acceptance|background|context|description|details|done when|requirements|steps)\b`)
	listHeading   = lazyregexp.New(`(?i)^(?:[\w'-]+ ){0,2}(?:backlog|to[ -]?dos?|tasks|tonight)\W*$`)
	doneHeading   = lazyregexp.New(`(?i)^\W*(?:done|completed|finished|won\W?t (?:do|fix)|rejected|cancell?ed)\W*$`)
)

// An outline is a heading with everything below it. The root has no heading.
type outline struct {
	head     block
	blocks   []block // before the first subheading
	children []*outline
	end      int  // index of the line after its last block
	title    bool // it is the only top-level heading, and so names the file
}

func outlineOf(blocks []block) *outline {
	path := []*outline{{}}
	for _, b := range blocks {
		if b.kind == headingBlock {
			for path[len(path)-1].head.level >= b.level {
				path = path[:len(path)-1]
			}
			parent, child := path[len(path)-1], &outline{head: b}
			parent.children, path = append(parent.children, child), append(path, child)
		} else {
			last := path[len(path)-1]
			last.blocks = append(last.blocks, b)
		}
		for _, o := range path {
			o.end = b.to
		}
	}
	if root := path[0]; len(root.children) == 1 && !hasList(root.blocks) {
		root.children[0].title = true
	}
	return path[0]
}

func hasList(blocks []block) bool {
	return slices.ContainsFunc(blocks, func(b block) bool { return b.kind == itemBlock })
}

// namesTask reports whether the wording of the heading or its subheadings shows that it is a task.
func (o *outline) namesTask() bool {
	return taskHeading().MatchString(o.head.text) || len(o.children) > 0 && detailHeading().MatchString(o.children[0].head.text)
}

func (o *outline) done() bool { return o.head.done || doneHeading().MatchString(o.head.text) }

// groups reports whether o contains tasks, even if the file's other headings are tasks.
func (o *outline) groups(split string) bool {
	switch {
	case o.head.text == "":
		return true
	case o.namesTask():
		return false
	case o.title:
		return len(o.children) > 0 || split == SplitAuto && (hasList(o.blocks) || listHeading().MatchString(o.head.text))
	}
	return listHeading().MatchString(o.head.text) || len(o.children) > 0 && len(o.blocks) == 0
}

// votes counts the headings that look like tasks, like sections of a list, and like neither.
func (o *outline) votes() (tasks, sections, empty int) {
	first := slices.IndexFunc(o.blocks, func(b block) bool { return b.kind != otherBlock })
	switch {
	case o.done():
	case o.groups(SplitAuto):
		if o.head.text != "" && !o.title && hasList(o.blocks) {
			sections++
		}
		for _, c := range o.children {
			t, s, e := c.votes()
			tasks, sections, empty = tasks+t, sections+s, empty+e
		}
	case o.namesTask() || first >= 0 && o.blocks[first].kind == textBlock:
		tasks++
	case first >= 0:
		sections++
	default:
		empty++
	}
	return tasks, sections, empty
}

// chooseSplit applies the rule that docs/crew.md#a-crews-backlog-and-report describes.
func chooseSplit(root *outline, blocks []block) string {
	tasks, sections, empty := root.votes()
	switch lists := hasList(blocks); {
	case tasks > 0 && tasks >= sections, !lists && empty > 0:
		return SplitHeadings
	case lists:
		return SplitList
	}
	return SplitLines
}

// Parse splits the UTF-8 text of a backlog file into tasks. Every line with text is part of an entry, is
// the heading of an entry's section, or is listed as skipped.
func Parse(content []byte, split string) (File, error) {
	if len(content) > MaxFileBytes {
		return File{}, fmt.Errorf("the file has %d bytes; the limit is %d", len(content), MaxFileBytes)
	}
	p := parser{lines: splitLines(string(content)), requested: split}
	if i := slices.IndexFunc(p.lines, func(line string) bool { return strings.Contains(line, "\x00") }); i >= 0 {
		return File{}, fmt.Errorf("line %d has a NUL byte; a backlog must be a text file", i+1)
	}
	blocks, err := scan(p.lines)
	if err != nil {
		return File{}, err
	}
	root := outlineOf(blocks)
	if p.Split = split; split == SplitAuto {
		p.Split = chooseSplit(root, blocks)
	}
	p.walk(root, "")
	slices.SortFunc(p.Skipped, func(a, b Skipped) int { return a.Line - b.Line })
	if len(p.Entries) > MaxFileTasks {
		return File{}, fmt.Errorf("the file has %d tasks; the limit is %d", len(p.Entries), MaxFileTasks)
	}
	if len(p.Entries) == 0 && !slices.ContainsFunc(p.Skipped, func(s Skipped) bool { return s.Reason == skipDone }) {
		return File{}, errors.New("found no task; write one list item, heading or line for each, as `quorate help crew-backlog` describes")
	}
	for _, e := range p.Entries {
		if err := CheckText(e.Text); err != nil {
			return File{}, fmt.Errorf("line %d: the task %w", e.Line, err)
		}
	}
	return p.File, nil
}

// CheckText returns an error if s cannot be the text of a task or a reply. The message lacks a subject.
func CheckText(s string) error {
	switch {
	case strings.TrimSpace(s) == "":
		return errors.New("is empty")
	case len(s) > MaxTextBytes:
		return fmt.Errorf("has %d bytes; the limit is %d", len(s), MaxTextBytes)
	case !utf8.ValidString(s):
		return errors.New("is not UTF-8")
	}
	return nil
}

type parser struct {
	File
	lines     []string
	requested string // the caller's split, which may be SplitAuto
}

func (p *parser) walk(o *outline, section string) {
	switch {
	case o.done():
		p.skip(o.head.from, o.end, skipDone)
		return
	case p.Split == SplitHeadings && !o.groups(p.requested):
		p.add(o.head, p.lines[o.head.to:o.end], section)
		return
	}
	named := o.head.text != "" && !o.title && !listHeading().MatchString(o.head.text)
	if named {
		section = strings.TrimPrefix(section+" > "+shorten(o.head.text), " > ")
	}
	before := len(p.Entries)
	for _, b := range o.blocks {
		switch {
		case b.kind != itemBlock && (b.kind != textBlock || p.Split != SplitLines):
			p.skip(b.from, b.to, skipOther)
		case b.done:
			p.skip(b.from, b.to, skipDone)
		default:
			p.add(b, b.body(p.lines), section)
		}
	}
	for _, c := range o.children {
		p.walk(c, section)
	}
	if o.head.text != "" && (!named || len(p.Entries) == before) {
		p.skip(o.head.from, o.head.to, skipHeading)
	}
}

func (p *parser) add(b block, body []string, section string) {
	text := strings.TrimSpace(b.text + "\n" + strings.Join(body, "\n"))
	if text == "" {
		p.skip(b.from, b.to, skipEmpty)
		return
	}
	p.Entries = append(p.Entries, Entry{Line: b.from + 1, Text: text, Section: section})
}

// skip records lines as skipped. Adjacent lines with one reason are one record.
func (p *parser) skip(from, to int, reason string) {
	if n := len(p.Skipped) - 1; n >= 0 && p.Skipped[n].Reason == reason && p.Skipped[n].LastLine == from {
		p.Skipped[n].LastLine = to
		return
	}
	p.Skipped = append(p.Skipped, Skipped{Line: from + 1, LastLine: to, Reason: reason, Text: shorten(p.lines[from])})
}

// Title returns the entry's first line, shortened.
func (e Entry) Title() string {
	first, _, _ := strings.Cut(strings.TrimSpace(e.Text), "\n")
	return shorten(first)
}

// Prompt returns the request for the agent.
func (e Entry) Prompt() string {
	if e.Section == "" {
		return e.Text
	}
	return e.Text + "\n\nBacklog section: " + e.Section
}

func shorten(line string) string {
	return display.Truncate(strings.Join(strings.Fields(strings.ToValidUTF8(line, "\uFFFD")), " "), maxTitleRunes)
}

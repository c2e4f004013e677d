package board

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
)

// Limits of a backlog file.
const (
	MaxFileBytes  = 4 << 20
	MaxFileTasks  = 1000
	MaxTextBytes  = 128 << 10 // of a task or a reply; as JSON it fits a task's input and a step's value
	maxNotesBytes = 32 << 10  // of one task
	maxTitleRunes = 120       // a longer first line is shortened in the title, but not in the prompt
)

// The ways to split a file into tasks.
const (
	SplitAuto       = "auto"
	SplitOpen       = "open"       // every open checkbox
	SplitCheckboxes = "checkboxes" // every open item of a list that has checkboxes
	SplitTable      = "table"      // every row of a table with a column of tasks
	SplitList       = "list"       // every top-level list item
	SplitHeadings   = "headings"   // every heading with its body, and the list items outside them
	SplitLines      = "lines"      // every line and list item
)

// An Entry is a task that has not been added yet.
type Entry struct {
	Line    int    // in the file, from 1
	Text    string // the request; its first line is the title.
	ID      string // identifies the task in place of Text, if parts of that change while the work stays the same
	Notes   string // the text around the tasks that applies to this one, such as rules
	Section string // the headings that group it with others, or ""
	After   []int  // indexes in File.Entries of the entries that must be merged first; they precede this one

	hasTwin bool // an item with the same title was skipped for its status
	plain   bool // it is a heading, item or line without an open checkbox
	guessed bool // it has no open checkbox, and SplitAuto chose it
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
	skipDone     = "done"
	skipPull     = "a pull request"
	skipInactive = "not ready" // in progress, blocked or postponed
	skipDropped  = "not planned"
	skipBlocked  = "depends on unfinished work that is not added"
	skipNotes    = "sent to the agents as notes"
	skipPlain    = "no checkbox; see --split list"
	skipHeading  = "heading"
	skipOther    = "not a task"
	skipEmpty    = "empty"
)

// File is a parsed backlog file.
type File struct {
	Split    string // never SplitAuto; empty for JSON
	Entries  []Entry
	Skipped  []Skipped
	Warnings []string
}

// Parse splits the UTF-8 text of a backlog file into tasks. Every line with text is part of an entry, is
// the heading of an entry's section, or is listed as skipped.
//
// SplitAuto may guess; see [ParseAndConfirm] and [File.GuessWarning]. If it finds two readings, it returns the open
// checkboxes, or else an [AmbiguousError].
func Parse(content []byte, split string) (File, error) {
	f, err := parse(content, split)
	e, ambiguous := errors.AsType[*AmbiguousError](err)
	if !ambiguous {
		return f, err
	}
	f, err = parse(content, SplitOpen)
	if err != nil || len(f.Entries) == 0 {
		return File{}, e
	}
	f.Warnings = append(f.Warnings, fmt.Sprintf("line %d: only open checkboxes are read as tasks; if %q %s, use --split %s", e.Line, e.Text, e.Question, e.Splits[0]))
	return f, nil
}

func parse(content []byte, split string) (File, error) {
	if len(content) > MaxFileBytes {
		return File{}, fmt.Errorf("the file has %d bytes; the limit is %d", len(content), MaxFileBytes)
	}
	p := parser{lines: splitLines(string(content)), leftOut: map[string]string{}, auto: split == SplitAuto}
	if i := slices.IndexFunc(p.lines, func(line string) bool { return strings.Contains(line, "\x00") }); i >= 0 {
		return File{}, fmt.Errorf("line %d has a NUL byte; a backlog must be a text file", i+1)
	}
	if err := p.read(split); err != nil {
		return File{}, err
	}
	if len(p.Entries) > MaxFileTasks {
		return File{}, fmt.Errorf("the file has %d tasks; the limit is %d", len(p.Entries), MaxFileTasks)
	}
	if len(p.Entries) == 0 && len(p.leftOut) == 0 && p.Split != "" {
		return File{}, errors.New("found no task; write one list item, heading or line for each, as `quorate help crew-backlog` describes, or pass --split")
	}
	for _, e := range p.Entries {
		if err := CheckText(e.Text); err != nil {
			return File{}, fmt.Errorf("line %d: the task %w", e.Line, err)
		}
		if len(e.Notes) > maxNotesBytes {
			return File{}, fmt.Errorf("line %d: the notes around the task exceed %d bytes; move them to another file and refer to it", e.Line, maxNotesBytes)
		}
	}
	p.identify()
	if err := p.orderByDependencies(); err != nil {
		return File{}, err
	}
	slices.SortStableFunc(p.Skipped, func(a, b Skipped) int { return a.Line - b.Line })
	return p.File, nil
}

// read finds the entries in the order of the file.
func (p *parser) read(split string) error {
	text := strings.Join(p.lines, "\n")
	if jsonStart().MatchString(text) {
		return p.readIssues(text)
	}
	if format := structuredFormat(p.lines[frontMatter(p.lines):]); format != "" && split == SplitAuto {
		return fmt.Errorf("the file looks like %s; %s. If it is plain text, pass --split lines", format, useSupportedFormat)
	}
	blocks, err := scan(p.lines, frontMatter(p.lines))
	if err != nil {
		return err
	}
	if n := frontMatter(p.lines); n > 0 {
		p.skip(0, n, skipOther)
	}
	root := outlineOf(blocks)
	p.classify(root, split)
	p.Split = split
	if split == SplitAuto {
		p.Split, p.err = p.chooseSplit(root)
	}
	p.skipAll(p.walk(root, ""), skipOther)
	return p.err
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
	lines   []string
	leftOut map[string]string // the reason for each task that was skipped for its status, by its names
	err     error             // a reason to reject the file
	auto    bool              // the user did not choose the split
}

func (p *parser) byCheckbox() bool { return p.Split == SplitOpen || p.Split == SplitCheckboxes }

var uncheck = strings.NewReplacer(" [x] ", " [ ] ", " [X] ", " [ ] ")

func (p *parser) add(b block, body []string, section string) {
	text := strings.TrimSpace(b.text + "\n" + strings.Join(body, "\n"))
	if text == "" {
		p.skip(b.from, b.to, skipEmpty)
		return
	}
	open, _ := countCheckboxes(body)
	hasCheckbox := b.checkbox || p.byCheckbox() && open > 0
	p.Entries = append(p.Entries, Entry{Line: b.from + 1, Text: text, ID: uncheck.Replace(text), Section: section, plain: !hasCheckbox, guessed: p.auto && !hasCheckbox})
}

// leaveOut skips tasks for their status, and records their names for the tasks that depend on them.
func (p *parser) leaveOut(from, to int, status string) {
	p.skip(from, to, status)
	for _, name := range namesOf(p.lines[from:to]...) {
		p.leftOut[name] = status
	}
}

func (p *parser) skipAll(blocks []block, reason string) {
	for _, b := range blocks {
		p.skip(b.from, b.to, reason)
	}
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

func (e Entry) identity() string { return cmp.Or(e.ID, e.Text) }

const sectionIntro = "\n\nBacklog section: "

const notesIntro = "\n\nNotes from the backlog file. Follow their rules, but do only the task above:\n"

// Prompt returns the request for the agent.
func (e Entry) Prompt() string {
	prompt := e.Text
	if e.Section != "" {
		prompt += sectionIntro + e.Section
	}
	if e.Notes != "" {
		prompt += notesIntro + e.Notes
	}
	return prompt
}

// withoutNotes returns the part of a prompt that stays the same when the file's notes are edited.
func withoutNotes(prompt string) string {
	request, _, _ := strings.Cut(prompt, notesIntro)
	return request
}

func shorten(line string) string {
	return display.Truncate(strings.Join(strings.Fields(strings.ToValidUTF8(line, "\uFFFD")), " "), maxTitleRunes)
}

package board

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

const useSupportedFormat = "use a Markdown list or table, or the output of `gh issue list --json number,title,body,state`"

var jsonStart = lazyregexp.New(`^\s*(?:\{\s*["}]|\[\s*(?:[{"]|\]\s*$)|\[\n|\[\[[{"]|\[[\d,\s]+\]\s*$)`)

// unsupportedFormats recognize the start of structured text, whose lines would be mistaken for tasks.
var unsupportedFormats = []struct {
	name    string
	pattern func() *regexp.Regexp
}{
	{"XML or HTML", lazyregexp.New(`(?i)^<(?:\?xml|!doctype|html)|^<\w[^>]*>.*(?:\n+[^#*\n-].*)*\n*</[\w:]+>$`)},
	{"JSON with other text", lazyregexp.New(`^(?:[^-*\x60~\n].*\n+){1,3}\[?\s*\{\s*"`)},
	{"RTF or PDF", lazyregexp.New(`^(?:\{\\rtf|%PDF)`)},
	{"a patch or a script", lazyregexp.New(`^(?:diff --git |--- .*\n\+\+\+ |#!/)`)},
	{"Org mode", lazyregexp.New(`(?m)^(?:#\+\w+:|\*+ (?:TO-?DO|NEXT) |\*{2,} DONE )`)},
	{"a PlainTasks or Todo+ file", lazyregexp.New(`(?m)^\pL.*:\n[ \t]+[☐✔✘] `)},
	{"TOML or INI", lazyregexp.New(`^(?:#.*\n|\n)*(?:\[.+\]\n+[\w-]+ ?=|[\w-]+ = ["\[\d])`)},
	{"YAML", lazyregexp.New(`^(?:#.*\n|---\n|\n|[a-z_]+: .*\n)*(?:[a-z_][\w-]*:\n+ +[\w-]+:\s|(?:\w+:\n+)? *- (?:id|title|name|task|summary|description): )`)},
	{"tab-separated values", lazyregexp.New(`^(?:(?:\d+|#\d+|["\pL][^\t\n]*)\t.*(?:\n+|$))+$`)},
	{"CSV", lazyregexp.New(`(?i)^(?:(?:[^-*\n].*)?\n){0,3}(?:[\w"#][\w "]{0,20}[,;|\t] ?)*(?:"?(?:id|title|summary|task|name)"?(?: ?[,;|\t][\w "]{0,30})+|[\w "]{1,20}[,;]"?(?:title|summary|task|status)"?)\n[^-|:]|` +
		`^(?:[\w"][^,;\n]*[,;][^\s\d].*(?:\n+|$)){2,}$`)},
}

// structuredFormat returns the name of the unsupported format that lines have, or "".
func structuredFormat(lines []string) string {
	text := strings.TrimSpace(strings.Join(lines, "\n"))
	for _, f := range unsupportedFormats {
		if f.pattern().MatchString(text) {
			return f.name
		}
	}
	return ""
}

// An issue is an element of the output of `gh issue list --json`.
type issue struct {
	Number             int
	Title, Body, State string
	Closed             bool
	ClosedAt           string
	PullRequest        any `json:"pull_request"` // GitHub's REST API lists pull requests among the issues
	// Other trackers export these fields. Ignoring them would lose text or repeat finished work.
	Description, Status, Done, Completed any
}

// readIssues adds the open issues of a JSON array.
func (p *parser) readIssues(text string) error {
	var elements []json.RawMessage
	if strings.TrimSpace(text)[0] == '{' {
		return fmt.Errorf("the file is a JSON object or JSON Lines, not an array of issues; %s", useSupportedFormat)
	}
	if err := json.Unmarshal([]byte(text), &elements); err != nil {
		return fmt.Errorf("the file is not valid JSON (%w); %s", err, useSupportedFormat)
	}
	line := 1
	titles := map[int]string{}
	for i, element := range elements {
		before, after, _ := strings.Cut(text, string(element))
		line += strings.Count(before, "\n")
		var is issue
		err := json.Unmarshal(element, &is)
		if err != nil || strings.TrimSpace(is.Title) == "" || is.Description != nil || is.Status != nil || is.Done != nil || is.Completed != nil {
			return fmt.Errorf("line %d: element %d of the JSON array is not a GitHub issue with a title; %s", line, i+1, useSupportedFormat)
		}
		id := ""
		if is.Number != 0 {
			if title, seen := titles[is.Number]; seen && title != is.Title {
				return fmt.Errorf("line %d: two issues have the number %d; list the issues of one repository", line, is.Number)
			}
			titles[is.Number] = is.Title
			id = fmt.Sprint("\x00issue ", is.Number)
			is.Title = fmt.Sprintf("#%d %s", is.Number, is.Title)
		}
		if is.State == "" && (is.Closed || is.ClosedAt > "1") { // an open issue has null or the year 0001
			is.State = "closed"
		}
		if is.PullRequest != nil {
			p.Skipped = append(p.Skipped, Skipped{Line: line, LastLine: line, Reason: skipPull, Text: is.Title})
		} else {
			p.addRecord(Entry{Line: line, ID: id, Text: strings.Join(splitLines(is.Title+"\n"+is.Body), "\n")}, is.State)
		}
		line += strings.Count(string(element), "\n")
		text = after
	}
	return p.err
}

// addRecord adds an issue or a table's row, if its state is open.
func (p *parser) addRecord(e Entry, state string) {
	e.Text = strings.TrimSpace(e.Text)
	status := cmp.Or(sectionStatus(state), markedStatus(state))
	switch name := words(state); {
	case name == "x" || name == "yes":
		status = skipDone
	case status == "" && (!openWords().MatchString(name) || name == "" && strings.Trim(state, "[ ]-–—☐⬜🔲\ufe0f") != ""):
		p.err = cmp.Or(p.err, fmt.Errorf("line %d: unknown status %q; use open, done, in progress or blocked", e.Line, shorten(state)))
	}
	if status == "" {
		p.Entries = append(p.Entries, e)
		return
	}
	p.Skipped = append(p.Skipped, Skipped{Line: e.Line, LastLine: e.Line, Reason: status, Text: e.Title()})
	for _, name := range namesOf(e.Title()) {
		p.leftOut[name] = status
	}
}

// cells splits a row of a Markdown table.
func cells(row string) []string {
	row = strings.ReplaceAll(strings.TrimSpace(row), `\|`, "\x00") // a backlog has no NUL
	list := strings.Split(strings.TrimSuffix(strings.TrimPrefix(row, "|"), "|"), "|")
	for i, cell := range list {
		list[i] = strings.ReplaceAll(strings.TrimSpace(cell), "\x00", "|")
	}
	return list
}

// column returns the index of the first of names that a table's header has, or -1.
func column(header []string, names ...string) int {
	for _, name := range names {
		if i := slices.IndexFunc(header, func(h string) bool { return strings.EqualFold(strings.Trim(h, "*_?."), name) }); i >= 0 {
			return i
		}
	}
	return -1
}

// titleColumn returns the index of the column with the tasks, or -1 in a table of something else.
func titleColumn(header []string) int {
	if column(header, "id", "#") >= 0 || len(header) > 2 && column(header, "status", "priority") >= 0 {
		return column(header, "title", "task", "todo", "summary", "item", "feature", "story", "issue", "bug", "name", "description")
	}
	return column(header, "title", "task", "todo", "item", "feature")
}

var planningField = lazyregexp.New(`(?i)\n[*_]*(priority|owner|assignee|estimate|effort|size|points|due|due date|updated|sprint|milestone|labels|pr|depends on)[*_]*: .*`)

// addRows adds a task for each row. The status is not part of its text, so it can change without changing the key.
func (p *parser) addRows(table block, section string) {
	header := cells(table.text)
	title, id, state := titleColumn(header), column(header, "id", "#", "no"), column(header, "status", "state", "done", "completed", "✓", "✅")
	p.skip(table.from, table.from+2, skipHeading)
	for line := table.from + 2; line < table.to; line++ {
		row := cells(p.lines[line])
		if title >= len(row) || row[title] == "" {
			p.skip(line, line+1, skipEmpty)
			continue
		}
		text, status := row[title], ""
		for i, cell := range row {
			switch {
			case i >= len(header):
				p.err = cmp.Or(p.err, fmt.Errorf(`line %d: the row has more cells than the header; write a | in a cell as \|`, line+1))
			case i == id:
				text = cell + " " + text
			case i == state, state < 0 && i != title && (checkbox().MatchString(cell) || doneMark().MatchString(cell)):
				status = cell
			case i != title && cell != "":
				text += "\n" + header[i] + ": " + cell
			}
		}
		if marked := markedStatus(row[title]); marked != "" {
			p.leaveOut(line, line+1, marked)
			continue
		}
		p.addRecord(Entry{Line: line + 1, Text: text, ID: planningField().ReplaceAllString(text, ""), Section: section, guessed: p.auto}, status)
	}
}

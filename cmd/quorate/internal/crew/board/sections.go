package board

import (
	"cmp"
	"slices"
	"strings"
)

// Limits of a list item that groups other items.
const (
	maxGroupWords  = 5 // a longer item is a task with its criteria
	maxGroupIndent = 32
)

// walk adds the tasks of a section. The section's other text becomes their notes. If it has no tasks,
// walk returns the text that applies to the enclosing section.
func (p *parser) walk(o *outline, section string) (notes []block) {
	body := p.lines[o.head.to:o.end]
	isTask := p.Split == SplitHeadings && (o.role == taskRole || o.role == unknownRole)
	status := o.head.status
	if isTask {
		status = cmp.Or(status, bodyStatus(o.head, body))
	}
	switch {
	case status != "":
		p.leaveOut(o.head.from, o.end, status)
		return nil
	case o.role == notesRole:
		return []block{{from: o.head.from, to: o.end}}
	case isTask:
		p.add(o.head, body, section)
		return nil
	}
	named := o.head.text != "" && (!o.title || o.head.level > 1 && len(o.children) == 0) && !listWords().MatchString(words(o.head.text))
	if named {
		section = strings.TrimPrefix(section+" > "+shorten(o.head.text), " > ")
	}
	before := len(p.Entries)
	notes = p.addBlocks(o, section)
	for _, c := range o.children {
		notes = append(notes, p.walk(c, section)...)
	}
	if o.head.text != "" && (!named || len(p.Entries) == before) {
		p.skip(o.head.from, o.head.to, skipHeading)
	}
	switch {
	case len(p.Entries) > before:
		p.attach(notes, p.Entries[before:])
	case len(p.Entries)+len(p.leftOut) == 0: // above the first task
		return notes
	default:
		p.skipAll(notes, skipOther)
	}
	return nil
}

// bodyStatus returns the status that a task's details give it: by a field, or because all criteria are checked.
func bodyStatus(head block, body []string) string {
	if open, closed := countCheckboxes(body); !head.checkbox && open == 0 && closed > 0 {
		return cmp.Or(fieldStatus(body), skipDone)
	}
	return fieldStatus(body)
}

// addBlocks adds the tasks before o's first subheading, and returns the other text.
func (p *parser) addBlocks(o *outline, section string) (notes []block) {
	blocks := applyLabels(o.blocks, p.lines)
	inChecklist := checklistItems(blocks)
	for i, b := range blocks {
		isTask := b.isItem() && p.Split != SplitTable || b.kind == textBlock && p.Split == SplitLines
		listed := b.checkbox || p.Split == SplitCheckboxes && inChecklist[i]
		plain := p.byCheckbox() && !listed
		body := p.lines[b.from+1 : b.to]
		open, _ := countCheckboxes(body)
		switch status := cmp.Or(b.status, bodyStatus(b, body)); {
		case b.kind == otherBlock, b.kind == labelBlock:
			p.skip(b.from, b.to, skipOther)
		case b.kind == tableBlock && p.Split == SplitTable && b.status == "" && titleColumn(cells(b.text)) >= 0:
			p.addRows(b, section)
		case !isTask:
			notes = append(notes, b)
		case p.byCheckbox() && p.groupsItems(b), b.status == "" && len(body) > 0 && words(b.text) != "" && openWords().MatchString(words(b.text)):
			nested, err := scan(p.lines[:b.to], b.from+1)
			p.err = cmp.Or(p.err, err)
			head := block{from: b.from, to: b.from + 1, text: b.text}
			if open == 0 || isBareStatus(b.text) {
				head.status = sectionStatus(b.text)
			}
			notes = append(notes, p.walk(&outline{head: head, blocks: nested, end: b.to}, section)...)
		case status != "":
			p.leaveOut(b.from, b.to, status)
		case !plain || open > 0:
			p.add(b, b.body(p.lines), section)
		case len(p.Entries)+len(p.leftOut) == 0 && (o.role != groupRole || o.title || o.head.text == ""):
			notes = append(notes, b)
		default:
			p.skip(b.from, b.to, skipPlain)
		}
	}
	return notes
}

// checklistItems reports for each block whether it is in a run of adjacent items that has a checkbox.
func checklistItems(blocks []block) []bool {
	var in []bool
	for i, b := range blocks {
		if i+1 == len(blocks) || !b.isItem() || blocks[i+1].from != b.to {
			run := blocks[len(in) : i+1]
			has := slices.ContainsFunc(run, func(b block) bool { return b.checkbox })
			has = has || len(in) > 0 && in[len(in)-1] && blocks[len(in)-1].isItem() // a list with blank lines
			in = append(in, slices.Repeat([]bool{has}, len(run))...)
		}
	}
	return in
}

// groupsItems reports whether the checkboxes nested in b are the tasks: b is a name such as "Frontend", or
// is checked although some of them are open.
func (p *parser) groupsItems(b block) bool {
	open, closed := countCheckboxes(p.lines[b.from+1 : b.to])
	switch {
	case b.level > maxGroupIndent || open+closed == 0:
		return false
	case b.checkbox && !groupWords().MatchString(words(b.text)):
		return b.status == skipDone && open > 0 && !b.labelled && !struck().MatchString(b.text)
	}
	name := words(b.text)
	return b.status == "" && !namesTask(b.text) && (len(strings.Fields(name)) <= maxGroupWords || groupWords().MatchString(name))
}

// applyLabels returns the blocks with the meaning that a line such as "Done:" or "Rules:" gives to those
// after it. A status applies up to the next label or paragraph, and rules up to a blank line or a checkbox.
// Only a bare status applies to open checkboxes.
func applyLabels(blocks []block, lines []string) []block {
	blocks = slices.Clone(blocks)
	status, rules, criteria := "", false, false
	bare := false
	for i := range blocks {
		b := &blocks[i]
		name := words(htmlTag().ReplaceAllString(b.text, ""))
		namesRules := ruleWords().MatchString(name) || noteWords().MatchString(name)
		gap := i > 0 && blocks[i-1].to < b.from && blocks[i-1].kind != labelBlock
		introduces := labelLine().MatchString(b.text) || b.text == strings.ToUpper(b.text) || i+1 < len(blocks) && blocks[i+1].isItem()
		switch {
		case b.kind == textBlock && introduces && b.to == b.from+1:
			status, rules = matchedStatus(statusWords().FindStringSubmatch(name)), namesRules
			bare = isBareStatus(name)
			criteria = criteriaLabel().MatchString(b.text)
			rules = rules || criteria
			if status != "" || rules || groupWords().MatchString(name) {
				b.kind = labelBlock
			}
		case !b.checkbox && prohibition().MatchString(b.text):
			b.kind = noteBlock
		case b.kind == textBlock && gap:
			status, rules = "", false
		case b.checkbox && !criteria || gap:
			rules = false
		case rules && b.kind != otherBlock:
			b.kind = noteBlock
		}
		open, _ := countCheckboxes(lines[b.from:b.to])
		nestsItems := b.to > b.from+1 && !b.checkbox
		if nestsItems && (open == 0 || isBareStatus(name)) {
			b.status = cmp.Or(b.status, matchedStatus(statusWords().FindStringSubmatch(name)))
		}
		if bare || open == 0 && !b.checkbox {
			b.status = cmp.Or(b.status, status)
			b.labelled = status != ""
		}
	}
	return blocks
}

// attach puts notes before those that the entries have from inner sections.
func (p *parser) attach(notes []block, entries []Entry) {
	var lines []string
	for _, b := range notes {
		lines = append(lines, p.lines[b.from:b.to]...)
	}
	text := strings.Join(lines, "\n")
	text = text[:min(len(text), 2*maxNotesBytes)] // bounds the memory; Parse rejects such a file
	for i := range entries[:min(len(entries), MaxFileTasks)] {
		entries[i].Notes = strings.TrimSpace(text + "\n" + entries[i].Notes)
	}
	p.skipAll(notes, skipNotes)
}

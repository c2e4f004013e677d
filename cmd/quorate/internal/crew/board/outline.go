package board

// A heading with a list below it is either one task with its details, or a section of several tasks. A
// wrong guess costs a turn for each wrong task, so every heading counts as evidence, and a file with
// evidence for both readings is ambiguous.

import (
	"cmp"
	"slices"
)

// A role is the meaning that a heading's wording gives it.
type role int

const (
	unknownRole role = iota // a task only with SplitHeadings
	taskRole
	groupRole // contains tasks
	notesRole
)

// An outline is a heading with everything below it. The root has no heading.
type outline struct {
	head     block
	blocks   []block // before the first subheading
	children []*outline
	end      int // index of the line after its last block
	role     role
	title    bool // it is the only top-level heading, and so names the file
}

func outlineOf(blocks []block) *outline {
	path := []*outline{{}}
	for _, b := range blocks {
		if b.kind == headingBlock {
			// A pasted issue may have its "Steps to reproduce" on the level of its title.
			i := slices.IndexFunc(path, func(o *outline) bool { return namesTask(o.head.text) && o.head.level == b.level })
			if i >= 0 && detailWords().MatchString(words(b.text)) {
				b.level++
			}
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
	if root := path[0]; len(root.children) == 1 && !slices.ContainsFunc(root.blocks, block.isItem) {
		root.children[0].title = true
	}
	return path[0]
}

// classify sets the role and the status of o and of the headings below it.
func (p *parser) classify(o *outline, split string) {
	for _, c := range o.children {
		p.classify(c, split)
	}
	name, body := words(o.head.text), p.lines[o.head.to:o.end]
	open, closed := countCheckboxes(body)
	detailed := len(o.children) > 0 && detailWords().MatchString(words(o.children[0].head.text)) ||
		slices.ContainsFunc(o.blocks, func(b block) bool { return criteriaLabel().MatchString(b.text) })
	hasTasks := slices.ContainsFunc(o.children, func(c *outline) bool {
		return c.role == taskRole || o.title && (groupWords().MatchString(words(c.head.text)) || c.isChecklist())
	})
	switch {
	case o.head.text == "", o.title && hasTasks:
		o.role = groupRole
	case o.head.checkbox || namesTask(o.head.text):
		o.role = taskRole
	case !o.title && (ruleWords().MatchString(name) || noteWords().MatchString(name) && open+closed == 0 && !hasTasks):
		o.role = notesRole
	case listWords().MatchString(name), groupWords().MatchString(name) && (split != SplitHeadings || hasTasks), hasTasks:
		o.role = groupRole
	case detailed:
		o.role = taskRole
	case len(o.children) > 0 && (o.title || len(o.blocks) == 0),
		o.title && split != SplitHeadings && slices.ContainsFunc(o.blocks, func(b block) bool { return b.isItem() || b.kind == tableBlock }):
		o.role = groupRole
	}
	if o.role == groupRole {
		o.refineGroup()
	}
	if o.role != taskRole && !(o.title && sectionStatus(o.head.text) == skipInactive) {
		o.head.status = cmp.Or(sectionStatus(o.head.text), o.head.status)
	}
	if listWords().MatchString(name) && sectionStatus(o.head.text) == "" {
		o.head.status = "" // the check mark of "✅ To do" is a decoration
	}
}

// isChecklist reports whether o begins with checkboxes that are not the details of a task.
func (o *outline) isChecklist() bool {
	return len(o.blocks) > 0 && o.blocks[0].checkbox && o.role != notesRole && !detailWords().MatchString(words(o.head.text))
}

// refineGroup sets the roles that follow from being in a group of tasks.
func (o *outline) refineGroup() {
	templates := map[string]*outline{} // by the first subheading
	for _, c := range o.children {
		if criteriaLabel().MatchString(c.head.text) {
			c.role = notesRole
		}
		if len(c.children) == 0 || c.children[0].role != unknownRole || groupWords().MatchString(words(c.head.text)) ||
			slices.ContainsFunc(c.children[0].blocks, block.isItem) {
			continue
		}
		// Headings that repeat a subheading such as "Why" follow an issue template.
		if twin := templates[c.children[0].head.text]; twin != nil {
			c.role, twin.role = taskRole, taskRole
		}
		templates[c.children[0].head.text] = c
	}
	// A list above the subheadings that has one rule is a list of rules.
	if len(o.children) > 0 && slices.ContainsFunc(o.blocks, func(b block) bool { return b.isItem() && prohibition().MatchString(b.text) }) {
		for i, b := range o.blocks {
			if b.isItem() && !b.checkbox {
				o.blocks[i].kind = noteBlock
			}
		}
	}
}

// evidence has the first line of each kind of content, or 0.
type evidence struct {
	task, prose, empty int // a heading: with taskRole; with only text; with nothing
	list, either       int // a list: of tasks; after a heading's text, so possibly its details
	open, closed       int // not lines, but the numbers of checkboxes in those lists
	plain              int // a section whose lists have no checkbox
	plainTasks         int // such a section whose heading or first item suggests tasks
	table              int
}

func (p *parser) collect(o *outline, e *evidence) {
	line := o.head.from + 1
	if o.head.status != "" || o.role == notesRole {
		return
	}
	if o.role == taskRole {
		e.task = cmp.Or(e.task, line)
		return
	}
	var text, items, boxes bool
	for _, b := range applyLabels(o.blocks, p.lines) {
		switch {
		case b.kind == tableBlock && titleColumn(cells(b.text)) >= 0:
			e.table, items = cmp.Or(e.table, b.from+1), true
		case !b.isItem():
			text = text || !items && (b.kind == textBlock || b.kind == labelBlock)
			continue
		case text && o.role == unknownRole:
			e.either, items = cmp.Or(e.either, line), true
		default:
			e.list, items = cmp.Or(e.list, b.from+1), true
		}
		open, closed := countCheckboxes(p.lines[b.from:b.to])
		if open+closed > 0 && (b.checkbox || p.groupsItems(b)) {
			e.open, e.closed, boxes = e.open+open, e.closed+closed, true
		}
	}
	switch {
	case items && !boxes:
		e.plain = cmp.Or(e.plain, line)
		if !o.title && o.head.text != "" && (o.role == groupRole || namesTask(o.blocks[0].text)) {
			e.plainTasks = cmp.Or(e.plainTasks, line)
		}
	case items || o.role == groupRole:
	case text && slices.ContainsFunc(o.children, (*outline).isChecklist):
		e.task = cmp.Or(e.task, line) // it conflicts with the checklist, so the user decides
	case text:
		e.prose = cmp.Or(e.prose, line)
	default:
		e.empty = cmp.Or(e.empty, line)
	}
	for _, c := range o.children {
		if o.role == groupRole || !detailWords().MatchString(words(c.head.text)) {
			p.collect(c, e)
		}
	}
}

// chooseSplit guesses the split. Scripts depend on its results, so its rules are frozen.
func (p *parser) chooseSplit(root *outline) (string, error) {
	var e evidence
	p.collect(root, &e)
	list, heading := SplitList, cmp.Or(e.task, e.prose)
	if e.open+e.closed > 0 {
		list, heading = SplitCheckboxes, e.task
	}
	unsure := func(line int, question, yes, no string) (string, error) {
		return "", &AmbiguousError{Line: line, Text: shorten(p.lines[line-1]), Question: question, Splits: []string{yes, no}}
	}
	switch {
	case e.table > 0 && e.task > 0:
		return unsure(e.table, "begins the table of tasks", SplitTable, SplitHeadings)
	case e.table > 0 && e.list+e.either > 0:
		return unsure(e.table, "begins the table of tasks", SplitTable, list)
	case e.table > 0:
		return SplitTable, nil
	case heading > 0 && e.list > 0, heading == 0 && e.list == 0 && e.either > 0:
		return unsure(cmp.Or(heading, e.either), "is one task", SplitHeadings, list)
	case heading > 0, e.list == 0 && e.empty > 0:
		return SplitHeadings, nil
	case e.open == 0 && e.closed > 0 && e.plain > 0, e.open > 0 && e.plainTasks > 0:
		return unsure(cmp.Or(e.plainTasks, e.plain), "has tasks without checkboxes", SplitList, SplitCheckboxes)
	case e.list > 0, slices.ContainsFunc(p.lines, listMarker().MatchString):
		return list, nil
	}
	return SplitLines, nil
}

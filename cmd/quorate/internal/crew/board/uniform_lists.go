package board

import (
	"slices"
	"strings"
)

// A listForm describes a run of items that no heading, text or new bullet interrupts.
type listForm struct {
	first       candidate
	captioned   bool // it has a heading or label other than the file's title
	workCaption bool // such as "Tasks" or "Phase 1"
	numbered    bool // every item has an ID
	bold        bool // every item has a bold title
	items       int
	marked      int      // items
	fields      []string // the distinct labels of items such as "Priority: high"
}

func (p *parser) checkLists(root *outline) error {
	for _, c := range p.candidates {
		if c.text == "*" || c.hasBody && strings.HasPrefix(p.lines[c.from+1], "** ") {
			return p.doubt(c, "its asterisk may belong to a heading")
		}
	}
	lists := p.listForms(root)
	marked := 0
	for _, list := range lists {
		marked += list.marked
	}
	for i, list := range lists {
		if list.workCaption || list.marked == list.items {
			continue
		}
		section := list.first.owner
		if list.marked == 0 && section.hasLongHeading() || slices.ContainsFunc(lists[i+1:], list.sharesFields) {
			return p.ambiguous(section.head.from+1, "is one task", SplitHeadings, SplitList)
		}
		if i > 0 && lists[i-1].first.owner == section {
			ownLabel := list.first.labelAbove() && list.first.intro != lists[i-1].first.intro
			if !ownLabel {
				return p.doubt(list.first, "it begins a second list in its section")
			}
		}
		for _, other := range lists {
			if difference := list.lacks(other); difference != "" {
				return p.differs(list.first, other.first, "its list has no "+difference)
			}
		}
		inArea := areaWords().MatchString(words(section.head.text))
		if !inArea && list.marked == 0 && 2*marked > len(p.candidates)-list.items {
			return p.doubt(list.first, `most items of the other lists have an ID or a verb such as "Fix"`)
		}
	}
	return nil
}

// sharesFields reports whether two sections fill in one template, so that their items may be the details of tasks.
func (l listForm) sharesFields(other listForm) bool {
	shared := 0
	for _, label := range l.fields {
		if slices.Contains(other.fields, label) {
			shared++
		}
	}
	return shared > 1 && l.first.owner != other.first.owner
}

// hasLongHeading reports whether a heading is too long for the name of a section.
func (o *outline) hasLongHeading() bool {
	return !o.title && o.role == unknownRole && len(strings.Fields(words(o.head.text))) > maxGroupWords
}

// opensFile reports whether nothing but the title "To do" introduces a list, and it is not the file's metadata.
func (l listForm) opensFile() bool {
	title := words(l.first.owner.head.text)
	return l.first.intro.text == "" && len(l.fields) == 0 && slices.Contains([]string{"", "todo", "todos", "to do"}, title)
}

// lacks names a feature that only the other list has, or returns "".
func (l listForm) lacks(other listForm) string {
	switch {
	case other.captioned && !l.captioned && !l.opensFile():
		return "heading"
	case other.workCaption && !l.workCaption:
		return `heading such as "Tasks"`
	case other.numbered && !l.numbered:
		return "IDs"
	case other.bold && !l.bold:
		return "bold titles"
	}
	return ""
}

func (p *parser) listForms(root *outline) (lists []listForm) {
	for i, c := range p.candidates {
		if i == 0 || p.beginsList(c, p.candidates[i-1]) {
			lists = append(lists, listForm{
				first:       c,
				captioned:   c.labelAbove() || !c.owner.title && c.owner.head.text != "",
				workCaption: c.labelAbove() && namesWork(c.intro.text) || root.inWorkSection(c.from),
				numbered:    true,
				bold:        true,
			})
		}
		list := &lists[len(lists)-1]
		list.items++
		if c.marked() {
			list.marked++
		}
		label := fieldLabel().FindString(c.text)
		if label != "" && !c.marked() && !changeType().MatchString(label) && !slices.Contains(list.fields, label) {
			list.fields = append(list.fields, label)
		}
		list.numbered = list.numbered && numberedTitle().MatchString(c.text)
		list.bold = list.bold && strings.HasPrefix(c.text, "**")
	}
	return lists
}

func (p *parser) beginsList(c, previous candidate) bool {
	bullet := func(c candidate) string {
		_, rest := unindent(p.lines[c.from])
		return strings.Trim(listMarker().FindString(rest), "0123456789 \t")
	}
	newBullet := p.followsBlank(c.block) && bullet(c) != bullet(previous)
	return c.owner != previous.owner || c.intro != previous.intro || newBullet
}

// labelAbove reports whether a line such as "Cart:" introduces the list that c begins.
func (c candidate) labelAbove() bool {
	direct := c.intro.text != "" && c.intro.from+1 == c.from
	return direct || c.intro.kind == labelBlock || labelLine().MatchString(c.intro.text)
}

// inWorkSection reports whether a line is below a heading such as "Tasks", other than the file's title.
func (o *outline) inWorkSection(line int) bool {
	for _, c := range o.children {
		if c.head.from <= line && line < c.end {
			return !c.title && namesWork(c.head.text) || c.inWorkSection(line)
		}
	}
	return false
}

func namesWork(caption string) bool {
	name := words(caption)
	return listWords().MatchString(name) || groupWords().MatchString(name)
}

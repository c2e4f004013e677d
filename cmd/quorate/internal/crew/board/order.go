package board

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

// maxDependencies is the cluster's limit for one task. Checking it first keeps a file from being added in part.
const maxDependencies = 64

const itemID = `(?:[a-z]+\d*-?)?\d+(?:\.\d+)*[a-z]?`

// These match lower-case text.
var (
	// A dependency is in parentheses or begins a line or a clause, unlike in "The price depends on the country".
	dependency = lazyregexp.New(`(?m)(?:^|[(\[]|[.,;—–-] )[ \t*_-]*(depends(?: on)?|blocked by|dependencies[*_]*:|deps:|after|requires|needs)[*_: ]+((?:[^()\]\n]|\([^()\n]*\))+)`)
	separator  = lazyregexp.New(`[,;&+]| and `)
	linePrefix = lazyregexp.New(`^[\s#|*+-]*(?:(\d+)[.)]\s+)?(?:\[.?\]\s)?`)
	leadingID  = lazyregexp.New(`^\W*(?:(?:task|issue|step|item|story|feature)s? #?)?(` + itemID + `)\b(.*)`)
	rangeEnd   = lazyregexp.New(`^ ?(?:-|–|\.\.|to|through) ?#?(` + itemID + `)$`)
)

// namesOf returns the names by which a dependency can refer to the tasks that begin in lines: the number
// in a list, a leading ID and the title.
func namesOf(lines ...string) (names []string) {
	for _, line := range lines {
		prefix := linePrefix().FindStringSubmatch(line)
		title := strings.ToLower(line[len(prefix[0]):])
		names = append(names, prefix[1], words(title))
		title = dependency().ReplaceAllString(title, "")
		names = append(names, words(title))
		if m := leadingID().FindStringSubmatch(title); m != nil {
			names = append(names, m[1], words(m[2]))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// references returns the names in the list of a dependency. It expands a range of IDs.
func references(list string, index map[string][]int) (names []string) {
	if name := words(list); name != "" && !leadingID().MatchString(list) && len(index[name]) > 0 {
		return []string{name} // a title may contain a separator
	}
	for _, ref := range separator().Split(list, -1) {
		m := leadingID().FindStringSubmatch(strings.TrimSpace(ref))
		if m == nil {
			names = append(names, words(ref))
			continue
		}
		if end := rangeEnd().FindStringSubmatch(m[2]); end != nil {
			for name := range index {
				if idLess(m[1], name) && idLess(name, end[1]) {
					names = append(names, name)
				}
			}
			names = append(names, m[1], end[1])
		} else if words(m[2]) == "" || !strings.HasPrefix(m[0], m[1]) || m[1][0] > '9' { // not "after 3 retries"
			names = append(names, m[1])
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return slices.Contains([]string{"", "none", "nothing", "n a"}, name) })
}

// idLess reports whether two IDs differ only in their final number, and a's is lower.
func idLess(a, b string) bool {
	const digits = "0123456789"
	return strings.TrimRight(a, digits) == strings.TrimRight(b, digits) && (len(a) < len(b) || len(a) == len(b) && a < b)
}

// dependenciesOf returns the entries that entry i names, and whether it names an unfinished task that was skipped.
func (p *parser) dependenciesOf(i int, index map[string][]int) (after []int, blocked bool) {
	e := p.Entries[i]
	for _, m := range dependency().FindAllStringSubmatch(strings.ToLower(e.Text), -1) {
		for _, name := range references(m[2], index) {
			found := slices.DeleteFunc(slices.Clone(index[name]), func(k int) bool {
				return k == i || len(index[name]) > 1 && p.Entries[k].Section != e.Section
			})
			switch {
			case len(found) == 1:
				after = append(after, found[0])
			case len(index[name]) > 1:
				p.err = fmt.Errorf("line %d: the dependency %q matches several tasks; begin each with a unique ID, such as T1", e.Line, shorten(name))
			case p.leftOut[name] != "":
				blocked = blocked || p.leftOut[name] != skipDone
			case m[1] == "blocked by" && !leadingID().MatchString(name):
				blocked = true
			case strings.HasPrefix(m[1], "dep") || leadingID().MatchString(name):
				p.Warnings = append(p.Warnings, fmt.Sprintf("line %d: the task does not wait for %q, which is not another task of this file", e.Line, shorten(name)))
			}
		}
	}
	slices.Sort(after)
	return slices.Compact(after), blocked
}

// orderByDependencies sets [Entry.After], and moves each entry's dependencies before it. It skips entries that
// depend on an unfinished task that is not added.
func (p *parser) orderByDependencies() error {
	index := map[string][]int{}
	for i, e := range p.Entries {
		title, _, _ := strings.Cut(e.Text, "\n")
		for _, name := range namesOf(listMarker().FindString(strings.TrimSpace(p.lines[e.Line-1])) + title) {
			index[name] = append(index[name], i)
		}
	}
	const visiting, skipped = -1, -2
	var ordered []Entry
	position := map[int]int{} // in ordered, by the index in p.Entries
	var visit func(i int) int
	visit = func(i int) int {
		e := p.Entries[i]
		if at, seen := position[i]; seen {
			if at == visiting {
				p.err = fmt.Errorf("line %d: %q is in a dependency cycle; remove one of the dependencies", e.Line, e.Title())
			}
			return at
		}
		position[i] = visiting
		after, blocked := p.dependenciesOf(i, index)
		if len(after) > maxDependencies {
			p.err = fmt.Errorf("line %d: the task has %d dependencies; the limit is %d", e.Line, len(after), maxDependencies)
		}
		for _, k := range after {
			e.After = append(e.After, visit(k))
		}
		if blocked || slices.Contains(e.After, skipped) {
			position[i] = skipped
			p.Skipped = append(p.Skipped, Skipped{Line: e.Line, LastLine: e.Line, Reason: skipBlocked, Text: e.Title()})
			return skipped
		}
		position[i] = len(ordered)
		ordered = append(ordered, e)
		return position[i]
	}
	for i := range p.Entries {
		visit(i)
	}
	p.Entries = ordered
	return p.err
}

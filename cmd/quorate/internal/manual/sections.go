package manual

import (
	"fmt"
	"io/fs"
	"strings"
	"unicode"
)

// A section is a heading and the Markdown up to the next heading of any level.
type section struct {
	level                 int // 1 for a page's title
	heading, anchor, body string
}

// folders are the places of the manual's pages. A page's name is unique, so a topic needs no folder.
var folders = []string{"", "start/", "understand/", "develop/", "coding/", "govern/", "operate/", "reference/"}

// source returns the Markdown of a page of the guide or the reference, or "" if there is none.
func source(pages fs.FS, name string) string {
	for _, dir := range folders {
		if page, err := fs.ReadFile(pages, dir+name+".md"); err == nil {
			return string(page)
		}
	}
	return ""
}

// blocks splits Markdown into lines, but keeps each code block in one piece.
func blocks(text string) (list []string) {
	code := false
	for l := range strings.Lines(text) {
		if code {
			list[len(list)-1] += l
		} else {
			list = append(list, l)
		}
		if strings.HasPrefix(l, "```") {
			code = !code
		}
	}
	return list
}

// sections splits a page at its headings.
func sections(page string) (list []section) {
	seen := map[string]int{}
	for _, b := range blocks(comment.ReplaceAllString(page, "")) {
		rest := strings.TrimLeft(b, "#")
		if rest == b {
			if len(list) > 0 {
				list[len(list)-1].body += b
			}
			continue
		}
		heading := plain(strings.TrimSpace(rest))
		anchor := anchorOf(heading)
		seen[anchor]++
		if n := seen[anchor]; n > 1 {
			anchor = fmt.Sprint(anchor, "-", n-1)
		}
		list = append(list, section{level: len(b) - len(rest), heading: heading, anchor: anchor})
	}
	return list
}

// anchorOf returns the anchor by which Markdown links refer to a heading.
func anchorOf(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ', r == '-':
			return '-'
		case r == '_', unicode.IsLetter(r), unicode.IsDigit(r):
			return unicode.ToLower(r)
		}
		return -1
	}, heading)
}

// withoutFolder removes a topic's folder if the page is in it. Other words with a slash, such as coding/agents, are
// left for the search.
func withoutFolder(pages fs.FS, topic string) string {
	dir, rest, _ := strings.Cut(topic, "/")
	name, _, _ := strings.Cut(strings.Replace(rest, "#", "/", 1), "/")
	if _, err := fs.Stat(pages, dir+"/"+strings.TrimSuffix(name, ".md")+".md"); err != nil {
		return topic
	}
	return rest
}

// lookup returns the Markdown of PAGE, or of PAGE/ANCHOR with its subsections, or "". It also accepts
// the target of a Markdown link, with or without the page's folder.
func lookup(pages fs.FS, topic string) string {
	topic = strings.TrimPrefix(strings.TrimPrefix(topic, "docs/"), "reference/")
	topic = strings.Replace(withoutFolder(pages, topic), "#", "/", 1)
	name, anchor, _ := strings.Cut(topic, "/")
	name = strings.TrimSuffix(name, ".md")
	if successor, moved := movedSections[strings.TrimSuffix(name+"/"+anchor, "/")]; moved {
		return lookup(pages, successor)
	}
	page := source(pages, name)
	if anchor == "" {
		return page
	}
	var b strings.Builder
	level := 0
	for _, s := range sections(page) {
		if s.level <= level {
			break
		}
		if s.anchor == anchor {
			level = s.level
		}
		if level > 0 {
			b.WriteString("# " + s.heading + "\n" + s.body)
		}
	}
	return b.String()
}

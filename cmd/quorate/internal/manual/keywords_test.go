package manual

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/docs"
)

func TestKeywordsBelongToSections(t *testing.T) {
	unused := keywords()
	for _, h := range index(docs.Pages) {
		delete(unused, Searcher{}.topic(h))
	}
	for topic := range unused {
		t.Errorf("keywords.txt: the manual has no section %q; rename or delete its line", topic)
	}
}

func TestKeywordMatchesWithoutNamingItsSection(t *testing.T) {
	got, _ := Searcher{Pages: docs.Pages, Width: 80}.Search("urgent tasks")
	if !strings.HasPrefix(got, "Priority\n") || !strings.Contains(got, "Read: quorate help tasks/priority\n") {
		t.Errorf("got this text, want a list that starts with tasks/priority:\n%s", got)
	}
}

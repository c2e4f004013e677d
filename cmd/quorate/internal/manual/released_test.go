package manual

import (
	"flag"
	"maps"
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/released"
	"github.com/quorate/quorate/docs"
)

var golden = flag.Bool("golden", false, "add new pages and sections to the list of released ones")

// A heading names a topic of `quorate help`.
func TestReleasedSections(t *testing.T) {
	var topics []string
	for _, page := range append(entries(docs.Pages), entry{name: "README"}) {
		topics = append(topics, page.name)
		for _, s := range sections(source(docs.Pages, page.name)) {
			topics = append(topics, page.name+"/"+s.anchor)
		}
	}
	for old, successor := range movedSections {
		if !slices.Contains(topics, successor) || slices.Contains(topics, old) {
			t.Errorf("movedSections maps %s to %s, want a topic that is gone mapped to an existing topic", old, successor)
		}
	}
	topics = slices.AppendSeq(topics, maps.Keys(movedSections))
	released.Check(t, "testdata/released.txt", *golden, topics)
	if t.Failed() {
		t.Log("to rename or move a released heading, add its topic to movedSections")
	}
}

func TestMovedSectionShowsItsSuccessor(t *testing.T) {
	want, _ := Topic(docs.Pages, "limits/limits-of-scale", 80)
	for _, typed := range []string{"design/limits-of-scale", "docs/design.md#limits-of-scale"} {
		if got, found := Topic(docs.Pages, typed, 80); !found || got != want {
			t.Errorf("quorate help %s shows %q, want %q", typed, got, want)
		}
	}
}

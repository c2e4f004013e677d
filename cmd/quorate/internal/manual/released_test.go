package manual

import (
	"flag"
	"maps"
	"slices"
	"strings"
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

// Released errors and comments name a topic by its page, its path or the target of a link.
func TestMovedTopicsOpenInEverySpelling(t *testing.T) {
	for old, successor := range movedSections {
		want, found := Topic(docs.Pages, successor, 80)
		if !found {
			t.Errorf("quorate help %s, the successor of %s, shows nothing", successor, old)
		}
		page, anchor, isSection := strings.Cut(old, "/")
		file := page + ".md"
		if isSection {
			file += "#" + anchor
		}
		for _, typed := range []string{old, file, "docs/" + file, "reference/" + file, "docs/reference/" + file} {
			if got, _ := Topic(docs.Pages, typed, 80); got != want {
				t.Errorf("quorate help %s shows %.40q, want the text of %s", typed, got, successor)
			}
		}
	}
}

func TestMergedPageShowsItsText(t *testing.T) {
	for page, want := range map[string]string{
		"affinity-rules":    "affinity_wait_seconds",
		"alerts":            "scrape_configs",
		"cli-rules":         "byte-order mark",
		"erased-data":       "digest_salt",
		"http-paths":        "/llms.txt",
		"integrations":      "SendMessage",
		"keyed-rules":       "mailbox_full",
		"layer-failures":    "L7 governance",
		"mcp-rules":         "creator_ambiguous",
		"reservation-rules": "circular_wait",
		"rollback-rules":    "A fork rolls back",
		"sdk-middleware":    "Outcome.Suspended",
		"shard-outages":     "missing_shards",
		"slim-build":        "quorate_slim",
		"task-keys":         "QUORATE_TASK_KEY",
		"task-query":        "/v1/task-count",
		"token-rotation":    "QUORATE_TOKEN_FILE",
		"tool-data":         "--mask-argument",
		"tool-waits":        "quorate task approve REQUEST",
		"windows":           "process groups",
	} {
		if !strings.Contains(lookup(docs.Pages, page), want) {
			t.Errorf("quorate help %s does not contain %q", page, want)
		}
	}
}

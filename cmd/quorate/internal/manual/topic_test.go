package manual

import (
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/docs"
)

// releasedTopics are the page names that a release accepted.
var releasedTopics = strings.Fields(`
	a2a affinity agents alerts api apply approvals audit backup benchmarks blueprints budgets certification chaos
	clocks coding-agents coding-commands coding-effects coding-handoffs coding-protection compliance concepts
	configuration contributing costs credentials crew crew-agents crew-backlog design disk edge embedding erasure
	errors eval files fleets frameworks glossary guarantees handoffs kubernetes layers limits mcp messages
	monitoring networks operations outbound platforms policy prices quality rate-limits reservations retries
	reverse-proxy sagas schedules sdk-steps sdks security steps streams testing threat-model troubleshooting
	trust tutorial-cluster tutorial-coding-agents tutorial-embedding tutorial-go tutorial-python tutorial-quality
	tutorial-teams tutorial-typescript upgrades webhooks`)

func TestReleasedTopicsResolve(t *testing.T) {
	for _, name := range releasedTopics {
		for _, typed := range []string{name, name + ".md"} {
			if _, found := Topic(docs.Pages, typed, 80); !found {
				t.Errorf("quorate help %s shows nothing; if its heading changed, update aliases in contents.go", typed)
			}
		}
	}
}

func TestGroupsListEveryPageOnce(t *testing.T) {
	var listed []string
	for _, g := range groups {
		for _, name := range g.pages {
			listed = append(listed, name+".md")
		}
	}
	slices.Sort(listed)
	pages, err := fs.Glob(docs.Pages, "*.md")
	if err != nil || !slices.Equal(listed, pages) {
		t.Errorf("groups lists %v, but the pages are %v (%v)", listed, pages, err)
	}
}

func TestSection(t *testing.T) {
	const first = "## One\n```\n## Two\n```\n### Part\n"
	const page = "# Page\n" + first + "## Two\ntext\n"
	for heading, want := range map[string]string{"One": first, "Two": "## Two\ntext\n", "Part": "", "On": ""} {
		if got := section(page, heading); got != want {
			t.Errorf("section %q = %q, want %q", heading, got, want)
		}
	}
}

package manual

import (
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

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
	tutorial-teams tutorial-typescript upgrades webhooks coordination integrations tasks
	a2a-mapping agent-api agent-tests alert-rules apply-kinds attempts backlog-file case-files children
	clock-changes coding-sessions commands consistency console crew-failures disk-limits effects erased-data
	evidence expressions fleet-tokens incidents install keyed leases mcp-rules mcp-servers mcp-tools memory metrics
	model-calls offboarding otel-variables outages outcomes pausing price-rules provenance proxy-variables quotas
	reports rule-packs scaling schedule-fields scorers scripts sdk-options shard-outages signals signing-keys sites
	sso step-api step-rules stored-kinds task-query task-states timeouts tls tutorial-sites unit-tests
	upgrade-format-3 upgrade-format-4 upgrade-format-5 upgrade-format-6 wildcards workers wwa`)

func TestReleasedTopicsResolve(t *testing.T) {
	for _, name := range releasedTopics {
		for _, typed := range []string{name, name + ".md"} {
			if _, found := Topic(docs.Pages, typed, 80); !found {
				t.Errorf("quorate help %s shows nothing", typed)
			}
		}
	}
}

// Released errors and comments print a page's path without the folder of its group.
func TestPagePathsResolve(t *testing.T) {
	for _, e := range entries(docs.Pages) {
		want := source(docs.Pages, e.name)
		for _, typed := range []string{e.path, "docs/" + e.path, "docs/" + e.name + ".md"} {
			if got := lookup(docs.Pages, typed); got == "" || got != want {
				t.Errorf("quorate help %s does not show the page %s", typed, e.name)
			}
		}
	}
}

func TestIndexListsEveryPageOnce(t *testing.T) {
	listed := []string{"README.md"}
	for _, e := range entries(docs.Pages) {
		page, err := fs.ReadFile(docs.Pages, e.path)
		if err != nil || string(page) != source(docs.Pages, e.name) || slices.Contains(listed, e.path) {
			t.Errorf("docs/README.md: %s is not the unique name of %s (%v)", e.name, e.path, err)
		}
		listed = append(listed, e.path)
	}
	err := fs.WalkDir(docs.Pages, ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && !slices.Contains(listed, path) {
			t.Errorf("docs/README.md does not list %s", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestLookup(t *testing.T) {
	const page = "# Page\n## One\n```\n## Two\n```\n### Part\n## Two\ntext\n## Two\nagain\n"
	pages := fstest.MapFS{"reference/p.md": {Data: []byte(page)}, "develop/q.md": {Data: []byte(page)}}
	for topic, want := range map[string]string{
		"p":                  page,
		"p/one":              "# One\n```\n## Two\n```\n# Part\n",
		"p/part":             "# Part\n",
		"reference/p.md#two": "# Two\ntext\n",
		"p/two-1":            "# Two\nagain\n",
		"develop/q.md#two":   "# Two\ntext\n",
		"coding/q":           "",
		"p/on":               "",
		"../p":               "",
	} {
		if got := lookup(pages, topic); got != want {
			t.Errorf("lookup(%q) = %q, want %q", topic, got, want)
		}
	}
}

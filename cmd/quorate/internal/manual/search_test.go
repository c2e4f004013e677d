package manual

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/docs"
)

func TestSearchShowsTheAnswer(t *testing.T) {
	if testing.Short() {
		t.Skip("searches the whole manual many times")
	}
	const maxWords = 300
	suggestion := regexp.MustCompile(`(?m)quorate help (\S+)$`)
	for query, want := range map[string]string{
		"retry":                   "retried 3 times",
		"cron":                    "quorate schedule",
		"timeout":                 "--attempt-timeout",
		"retention":               "--task-retention",
		"python":                  "tutorial-python",
		"installation":            "go install",
		"quota":                   "--max-waiting-tasks",
		"dead letter":             "--dead-letters",
		"DLQ":                     "--dead-letters",
		"exactly once":            "exactly_once",
		"How do I cancel a task?": "quorate task cancel",
		"Retry a step":            "retried twice",
		"rank-trust":              "--rank-trust",
	} {
		got, _ := Searcher{Pages: docs.Pages, Width: 1000}.Search(query)
		if n := len(strings.Fields(got)); n > maxWords || !strings.Contains(got, want) {
			t.Errorf("%s: got %d words, want %q within %d:\n%s", query, n, want, maxWords, got)
		}
		for _, m := range suggestion.FindAllStringSubmatch(got, -1) {
			if lookup(docs.Pages, m[1]) == "" {
				t.Errorf("%s: the suggested %q shows nothing", query, m[0])
			}
		}
	}
}

func TestSearchWithoutMatch(t *testing.T) {
	for _, query := range []string{"", "?", "how do I", "zzyzx"} {
		if got, found := (Searcher{Pages: docs.Pages, Width: 80}).Search(query); found {
			t.Errorf("%q found %s", query, got)
		}
	}
}

func TestInflectionsAreOneTerm(t *testing.T) {
	for _, forms := range []string{"retry retries retried retrying", "cancel cancelled cancels", "lease leases leased",
		"process processes", "key keys", "run running", "child children", "setting settings"} {
		if got := slices.Compact(terms(forms)); len(got) != 1 {
			t.Errorf("terms(%q) = %q, want one term", forms, got)
		}
	}
	if !slices.IsSorted(stopWords) {
		t.Error("stopWords is not sorted")
	}
}

func TestSearchNamesTheMissingWords(t *testing.T) {
	got, _ := Searcher{Pages: docs.Pages, Width: 80}.Search("the zzyzx timeouts")
	if !strings.HasPrefix(got, "The best match lacks: zzyzx\n") || !strings.Contains(got, "--attempt-timeout") {
		t.Errorf("got this text, want the missing word and the section about timeouts:\n%s", got)
	}
}

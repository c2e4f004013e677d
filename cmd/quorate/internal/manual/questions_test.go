package manual

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/docs"
)

// listedTopics returns the topics of the sections that a search shows.
func listedTopics(all []*hit, query string) (topics []string) {
	hits := rank(all, query)
	for _, h := range hits[:min(len(hits), maxListed)] {
		topics = append(topics, Searcher{}.topic(h))
	}
	return topics
}

// Each line of the file has a question and the topics that answer it. Both are model-written. The ranking and the
// keywords were written with these questions in view, so the test detects regressions but does not measure quality.
func TestPlainQuestionsListTheirAnswers(t *testing.T) {
	if testing.Short() {
		t.Skip("searches the whole manual many times")
	}
	const maxMissed = 2 // an edit to the manual can reorder close results
	all := index(docs.Pages)
	text, err := os.ReadFile("testdata/questions.txt")
	if err != nil {
		t.Fatal(err)
	}
	missed := 0
	for line := range strings.Lines(string(text)) {
		question, rest, _ := strings.Cut(line, "?")
		answers := strings.Fields(rest)
		topics := listedTopics(all, question)
		if !slices.ContainsFunc(topics, func(topic string) bool { return slices.Contains(answers, topic) }) {
			missed++
			t.Logf("%q lists %s, want one of %s", question, topics, answers)
		}
	}
	if missed > maxMissed {
		t.Errorf("%d questions do not list their answer, want at most %d", missed, maxMissed)
	}
}

func TestQuestionListsFiveHeadings(t *testing.T) {
	got, _ := Searcher{Pages: docs.Pages, Width: 80}.Search("How do I cancel a task?")
	if n := strings.Count(got, "\n  Read: quorate help "); n != 5 {
		t.Errorf("got %d headings, want five:\n%s", n, got)
	}
}

func TestListSummarizesASection(t *testing.T) {
	const long = "This sentence about a needle is wrapped\nover two lines, and is long enough to stand alone."
	for body, want := range map[string]string{
		long + " It has a neighbor.\n":                             strings.ReplaceAll(long, "\n", " "),
		"A [needle](a.md). It is sharp.\n\nMore.\n":                "A needle. It is sharp.",
		"- One needle.\n- Another.\n":                              "One needle.",
		"A needle. To see it, run:\n\n```\nls\n```\n":              "A needle.",
		"```\ncd x\nquorate sew  # now\n```\n\nA needle.\n":        "A needle.\n  Example: quorate sew",
		"| Name | Value |\n|---|---|\n| hay | 1 |\n| needle | 7 |": "needle: 7",
	} {
		pages := fstest.MapFS{
			"README.md": {Data: []byte("- [tasks](tasks.md): A page\n")},
			"tasks.md":  {Data: []byte("# Page\n## Part\n\n" + body)},
		}
		want = "Part\n  " + want + "\n  Read: quorate help tasks/part\n"
		if got, _ := (Searcher{Pages: pages, Width: 200}).Search("needles"); got != want {
			t.Errorf("%q: got %q, want %q", body, got, want)
		}
	}
}

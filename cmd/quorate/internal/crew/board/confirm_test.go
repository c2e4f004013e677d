package board

import (
	"strings"
	"testing"
)

func titlesOf(f File) string {
	var titles []string
	for _, e := range f.Entries {
		titles = append(titles, e.Title())
	}
	return strings.Join(titles, "|")
}

func TestOnlyCheckboxesAndIssuesNeedNoConfirmation(t *testing.T) {
	for _, c := range []struct {
		file            string
		script, yes, no string // the tasks without a terminal, and after each answer
		warning         string
	}{
		{"- [ ] A\n  - detail\n- [x] B", "A", "A", "A", ""},
		{"## [ ] A\nx\n## [ ] B", "A|B", "A|B", "A|B", ""},
		{`[{"title":"A"}]`, "A", "A", "A", ""},
		{"- [Docs](url)\n- [ ] A", "[Docs](url)|A", "[Docs](url)|A", "A", "--split open"},
		{"- A\n- [x] B", "A", "A", "", "--split checkboxes"},
		{"# Bugs\n- [ ] A\n# Make sure to\n- [ ] B\n- note\n# Later\n- [ ] C", "A|B", "Bugs|Make sure to", "A|B", "--split headings"},
		{"## A\nx\n### Tasks\n- [ ] a\n## B\ny\n### Tasks\n- [ ] b", "a|b", "A|B", "a|b", "--split headings"},
		{"## Cart\nx\n- [ ] a\n## Menu\ny\n- [ ] b", "a|b", "Cart|Menu", "a|b", "--split headings"},
		{"## Bugs\n- a\n## Menu\n- [ ] b", "b", "a|b", "b", "--split list"},
		{"| Task |\n|-|\n| A |\n| B |\n\n- [ ] C\n- note", "C", "A|B", "C", "--split table"},
		{"# Todo tax\nx\n# Todo fees", "Todo tax|Todo fees", "Todo tax|Todo fees", "", "--split headings"},
		{"## Fix login\n- [ ] criterion", "Fix login", "Fix login", "", "--split headings"},
		{"- A\n- B", "A|B", "A|B", "", "--split list"},
		{"A\nB", "A|B", "A|B", "", "--split lines"},
		{"| Task |\n|-|\n| A |", "A", "A", "", "--split table"},
		{"## Fix login\n- a\n## Dark mode\n- b", "", "Fix login|Dark mode", "", ""},
	} {
		f, err := Parse([]byte(c.file), SplitAuto)
		warning := strings.Join(f.Warnings, "") + f.GuessWarning()
		if titlesOf(f) != c.script || !strings.Contains(warning, c.warning) || (warning == "") != (c.warning == "") {
			t.Errorf("%q in a script: %q, warning %q, %v; want %q, warning %q", c.file, titlesOf(f), warning, err, c.script, c.warning)
		}
		for answer, want := range map[bool]string{true: c.yes, false: c.no} {
			var shown strings.Builder
			f, err := ParseAndConfirm([]byte(c.file), &shown, func(string) bool { return answer })
			if titlesOf(f) != want || (err != nil) != (want == "") {
				t.Errorf("%q with the answer %t: %q, %v; want %q", c.file, answer, titlesOf(f), err, want)
			}
			if strings.Contains(shown.String(), " 1. ") != (c.yes != c.no) {
				t.Errorf("%q: printed %q, want a numbered list only if the answer matters", c.file, &shown)
			}
		}
	}
}

func TestOnlySplitOpenOmitsPlainItemsOfAChecklist(t *testing.T) {
	for split, want := range map[string]string{"checkboxes": "A|B|C", "open": "A|C"} {
		f, err := Parse([]byte("- [ ] A\n- B\n- Frontend\n  - [ ] C"), split)
		if titlesOf(f) != want || f.GuessWarning() != "" || err != nil {
			t.Errorf("--split %s: %q, warning %q, %v; want %q and no warning", split, titlesOf(f), f.GuessWarning(), err, want)
		}
	}
}

func TestPullRequestsAmongIssuesAreSkipped(t *testing.T) {
	f, err := Parse([]byte(`[{"number":1,"title":"A","state":"open"},{"number":2,"title":"B","state":"open","pull_request":{}}]`), SplitAuto)
	if err != nil || titlesOf(f) != "#1 A" || len(f.Skipped) != 1 || f.Skipped[0].Text != "#2 B" {
		t.Errorf("tasks %q, skipped %+v, %v; want the issue as a task, and the pull request as skipped", titlesOf(f), f.Skipped, err)
	}
}

package board

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// backlogs has each file's titles, with the indexes of their dependencies.
var backlogs = []struct{ name, file, want string }{
	{"phases", "# Tasks: Shop\n## Legend\n- [ ] open\n## Phase 1: Setup\nGoal: x.\n- [ ] T1 A\n## Phase 2\nGoal: y.\n- [ ] T2 B (depends on T1, T3)\n- [x] T3 C\n## Notes\n- Small commits", "T1 A|T2 B (depends on T1, T3)[0]"},
	{"groups", "- Web\n  - Cart\n    - [ ] A\n  - [x] B\n- Blocked\n  - [ ] C\n- [x] API\n  - [ ] D\n- [-] CLI\n  - [ ] E\n- Add coupons\n  - [ ] criterion", "A|D|Add coupons"},
	{"pasted issues", "## #4 Total\n### Describe the bug\nx\n- [x] I searched\n## #5 Login\n## Summary\ny\n## Steps to reproduce\n- a\n## Environment\n- b", "#4 Total|#5 Login"},
	{"criteria", "## Dark mode\nx\n\n**Acceptance criteria**\n- [ ] a\n## Export\n### Acceptance\n- [ ] b\n## Logo\nDone when:\n- [x] c\n## Menu\n**Status:** Done", "Dark mode|Export"},
	{"plan", "# Add coupons\n## Context\nx\n## Tasks\n- [ ] A\n- [ ] B", "A|B"},
	{"features", "# Shop\n## Priority Legend\n- P1\n## Feature 1: A\nx\n- y\n## Completed Features (Reference)\n- B", "Feature 1: A"},
	{"statuses", "## 🚧 In Progress\n- A\n## ✅ To do\n- B\n## Blocked by legal\n- C\n## Ideas / Someday\n- D\n## Out of scope\n- E\n## Done (May)\n- F\n## Won’t fix\n- G", "B"},
	{"markers", "- ✅ A\n- DONE: B\n- C (done)\n- D — **DONE**\n- [WIP] E\n- [~] F\n- ~~G~~ (#4)\n- H (blocked: legal)\n- I (blocked by legal)\n- J", "J"},
	{"more statuses", "## Todo\n- A\n## Ready for review\n- B\n## In QA\n- C\n## Do not start\n- D\n## Done so far\n- E\n## What's done\n- F\n## Done & deployed\n- G\n## Not ready\n- H", "A"},
	{"more markers", "- ⏸️ A\n- :white_check_mark: B\n- C - done in #12\n- D (done by Ann)\n- E (blocked on legal)\n- F (waiting for design)\n- G (closed by default)", "G (closed by default)"},
	{"collapsed", "- A\n\n<details>\n  <summary><b>Done</b></summary>\n\n- B\n</details>\n\n- C", "A|C"},
	{"exclusions", "Please do these:\n\n- A\n\nPlease do NOT do these:\n\n- B\n\nThanks", "A"},
	{"postponed", "## Next\n- A\n- B :white_check_mark:\n## Not for this sprint\n- C\n## Review\n- D", "A"},
	{"several fields", "### Add a\nx\n### Fix b\n**Priority:** High | **Status:** Blocked | Size: S", "Add a"},
	{"nested statuses", "- To do\n  - A\n  - B\n- Done\n  - C", "A|B"},
	{"no space", "- [ ] A\n-[ ] B\n-[x] C", "A|B"},
	{"not markers", "## Blocked users\n- Done button is grey\n- Mark orders as done\n- Complete the form\n- Show ✅ in the list\n- Call finish(done)", "Done button is grey|Mark orders as done|Complete the form|Show ✅ in the list|Call finish(done)"},
	{"labels", "Rules:\n- No billing\n\n**To do**\n- A\n\nDone:\n- B\n\n- C", "A"},
	{"labelled lines", "TASKS\nOne\nDone:\nTwo", "One"},
	{"nested labels", "- One\n- Done\n  - Two", "One"},
	{"finished", "# Backlog\nKeep it small.\n## Done\n- A", ""},
	{"kanban", "---\n\nkanban-plugin: board\n\n---\n## Backlog\n- [ ] A\n## Doing\n- [ ] B", "A"},
	{"table", "# Shop\nx\n\n| ID | Task | Status | Depends on |\n|--|--|:-:|--|\n| 1 | A \\| B | ⏳ Not started | 3 |\n| 2 | C | ✅ | |\n| 3 | D | | - |", "3 D|1 A | B[0]"},
	{"table without borders", "Task | Done\n--- | ---\nA | [x]\nB | [ ]", "B"},
	{"JSON", `[{"number":3,"title":"A","body":"x\r\nDepends on #1 and #2.","state":"OPEN"},{"number":2,"title":"B","state":"CLOSED"},{"number":1,"title":"C","body":null}]`, "#1 C|#3 A[0]"},
	{"no issues", "[]\n", ""},
	{"by title", "- Ship\n  After: Add tax and fees\n- Add tax and fees", "Add tax and fees|Ship[0]"},
	{"by number", "1. A\n2. B (after 1 retry)\n3. C\n4. D (after 1-3)", "A|B (after 1 retry)|C|D (after 1-3)[0 1 2]"},
	{"blocked chain", "- T1 A (after T3)\n- T2 B (after T1)\n- C\n## Blocked\n- T3 D", "C"},
	{"rules as a list", "# Backlog\n- Do not touch billing/\n- Use tabs\n## Tasks\n- A", "A"},
	{"rule above lines", "Never edit vendor/.\n\nOne\nDon't crash", "One|Don't crash"},
	{"loose list", "- [ ] A\n\n- B\n\n- [x]C", "A|B"},
	{"not phases", "## Release notes\nx\n## Version flag\ny\n## Risks\nz", "Release notes|Version flag"},
	{"criteria of a phase", "## Phase 1\n- [ ] A\n\nDone when:\n- [ ] x\n## Acceptance criteria\n- [ ] y", "A"},
	{"context first", "# Shop\n## Context\nx\n## Cart\n- [ ] A", "A"},
	{"template", "## A\n### Why\nx\n## B\n### Why\ny\n```\nstatus: done\n```", "A|B"},
	{"areas", "# Shop\n## Cart\n- The total is wrong\n## Menu\n- Dark mode", "The total is wrong|Dark mode"},
	{"areas with verbs", "## Cart\n- Tax\n- Add fees\n## Menu\n- Fix it", "Tax|Add fees|Fix it"},
	{"phases without checkboxes", "## Phase 1\n### Cart\n- Tax\n## Bugs\n1. Menu\n## Docs\n- Add a FAQ", "Tax|Menu|Add a FAQ"},
	{"process and order", "## How we work\n- Small steps\n## Cart\n- Tax\n## Suggested order\n1. Tax", "Tax"},
	{"few verbs", "## Cart\n- Tax\n- Add fees\n## Menu\n- Logo", "Tax|Add fees|Logo"},
	{"area without verbs", "## Cart\n- Add tax\n- Add fees\n## API\n- Rounding\n## Other\n- Logo", "Add tax|Add fees|Rounding|Logo"},
	{"general list before areas", "# To do\n- Logo\n## Cart\n- Tax", "Logo|Tax"},
	{"list on the first line", "- Logo\n\nCart:\n- Tax", "Logo|Tax"},
	{"lines between rules", "Tax\nFees\n-----\nLogo\n-----\nMenu", "Tax|Fees|Logo|Menu"},
	{"struck in HTML", "- <del>A</del>\n- <s>B</s> (May)\n- <s>Add</s> Remove C\n- <del> is not styled", "<s>Add</s> Remove C|<del> is not styled"},
	{"status after a bold title", "- **A** – Done: x\n- **B** - In review: y\n- **C** – Todo: z", "**C** – Todo: z"},
	{"prefixes in every list", "## Cart\n- fix: a\n- feat: b\n## Menu\n- fix: c\n- feat: d", "fix: a|feat: b|fix: c|feat: d"},
	{"checklist for every change", "- [ ] Tax\n## Before you open a PR\n- [ ] Tests pass", "Tax"},
	{"spaced lines", "We lose orders\n\nEvery page flickers", "We lose orders|Every page flickers"},
	{"task without details", "## Dark mode\nx\n## Order history\ny\n## Add a logo", "Dark mode|Order history|Add a logo"},
	{"commas", "Fix the name, title and date\nAdd a, b and c", "Fix the name, title and date|Add a, b and c"},
	{"commit style", "- fix: a\n- feat: b", "fix: a|feat: b"},
	{"HTML in Markdown", "<h1>Shop</h1>\n\n- A\n\n<p>x</p>", "A"},
}

func TestOrdinaryBacklogs(t *testing.T) {
	for _, c := range backlogs {
		f, err := Parse([]byte(c.file), SplitAuto)
		var titles []string
		for _, e := range f.Entries {
			titles = append(titles, e.Title()+strings.TrimSuffix(fmt.Sprint(e.After), "[]"))
		}
		if got := strings.Join(titles, "|"); err != nil || got != c.want || f.Warnings != nil {
			t.Errorf("%s: %q, %v, %q; want %q", c.name, got, err, f.Warnings, c.want)
		}
	}
}

func TestRejectedBacklogs(t *testing.T) {
	for _, c := range [][2]string{
		{"id,title,status\n1,A,done", "CSV"},
		{"Export\n\nKey;Summary;Owner\n1;A;b", "CSV"},
		{"Fix a,open\nFix b,done", "CSV"},
		{"12\tOPEN\tA\n13\tCLOSED\tB", "tab-separated"},
		{"{\"title\":\"A\"}\n{\"title\":\"B\"}", "JSON Lines"},
		{`[{"title":"A"`, "not valid JSON"},
		{`[{"title":"A","done":true}]`, "not a GitHub issue"},
		{"[\n{\"title\":\"A\"},\n{\"number\":1}]", "line 3: element 2"},
		{`[{"number":1,"title":"A"},{"number":1,"title":"B"}]`, "two issues have the number 1"},
		{"tasks:\n  - title: A\n    done: true", "YAML"},
		{"<tasks>\n <task>A</task>\n</tasks>", "XML"},
		{"// export\n[\n{\"title\":\"A\"}]", "JSON with other text"},
		{"Shop:\n  ☐ A\n  ✔ B", "PlainTasks"},
		{"* NEXT A\n* DONE B", "Org mode"},
		{"[[task]]\ntitle = \"A\"", "TOML"},
		{"## Fix login\n- a\n## Dark mode\n- b", "--split headings if so, or else --split list"},
		{"## Cart\n- [x] a\n## Menu\n- b", "without checkboxes"},
		{"- a\n\n| Task |\n|-|\n| b |", "--split table"},
		{"| Task | Status |\n|-|-|\n| A | 🟡 |", "line 3: unknown status"},
		{"| Task |\n|-|\n| A | B |", "more cells"},
		{"- T1 A (after T2)\n- T2 B (after T1)", "cycle"},
		{"- T1 A\n- T1 B\n- C (after T1)", "several tasks"},
		{strings.Repeat("x", maxNotesBytes+1) + "\n\n- a", "notes around the task exceed"},
	} {
		if f, err := Parse([]byte(c[0]), SplitAuto); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%.60q: %d tasks, %v; want %s", c[0], len(f.Entries), err, c[1])
		}
	}
}

func TestNotesReachTheirTasks(t *testing.T) {
	f, err := Parse([]byte("# Shop\n> No billing.\n\n- Use tabs\n\n<!-- private -->\n## Cart\nUse cents.\n- [ ] A\n## Menu\n- [ ] B (depends on T9)\n## Rules\n- Test it"), SplitAuto)
	const shared = "> No billing.\n- Use tabs\n## Rules\n- Test it"
	if err != nil || len(f.Entries) != 2 || f.Entries[0].Text != "A" || len(f.Warnings) != 1 {
		t.Fatalf("%+v, %v", f, err)
	}
	for i, want := range []string{shared + "\nUse cents.", shared} {
		if got := f.Entries[i].Prompt(); !strings.HasSuffix(got, notesIntro+want) {
			t.Errorf("the prompt is %q, want the notes %q", got, want)
		}
	}
}

func TestTooManyDependencies(t *testing.T) {
	file := "- Ship (after T0-T64)\n"
	for i := range 65 {
		file += fmt.Sprintf("- T%d x\n", i)
	}
	if _, err := Parse([]byte(file), SplitAuto); err == nil || !strings.Contains(err.Error(), "65 dependencies") {
		t.Errorf("got %v, want the limit", err)
	}
}

func TestPossibleNotesNeedASplit(t *testing.T) {
	for file, line := range map[string]int{
		"## Customs\n- We ship on Fridays\n- One PR per change\n## Cart\n- Add tax":           2,
		"Our process:\n- Small steps\n\nCart:\n- Add tax":                                     2,
		"# Shop\n- Kleine Schritte\n## Warenkorb\n- Steuer":                                   2,
		"## Tasks\n- Tax\n## Friends\n- Ann":                                                  4,
		"## Tasks\n- Tax\n## Routine\n- Create a branch\n- Ask Ann":                           4,
		"## Cart\n- T1 Tax\n- T2 Fees\n## Friends\n- Ann":                                     5,
		"## Warenkorb\n- **Steuer** fehlt\n## Ablauf\n- Kleine Schritte":                      4,
		"Tax\nhttps://example.com":                                                            2,
		"## Fehler:\nx\n## Docs:\ny":                                                          1,
		"Tax\n\nFees\n## Rest\nx":                                                             4,
		"## Cart\n- Add tax\n## Reading\n- https://example.com":                               4,
		"- Steuer\n\nSo arbeiten wir.\n\n- Kleine Schritte":                                   5,
		"* Cart\n\n- Tax\n- Fees":                                                             3,
		"* cart.c\n** Add tax\n** Add fees":                                                   1,
		"## 1. Tax\nx\n## 2. Fees\ny\n## Reihenfolge\nz":                                      5,
		"## Add tax\nx\n## Add fees\ny\n## Game plan\nFees, then tax.":                        5,
		"## Cart\n### Tax\nx\n### Fees\ny\n## Wrapping up\nz":                                 6,
		"## Add tax\nx\n## Inbox":                                                             3,
		"# Shop\n## Focus\nNone yet.\n## Done\n- Tax":                                         2,
		"## Fehler\na\n\nb\n\nc\n\nd\n## Docs\nz":                                             1,
		"Unsere Pläne\n\nSteuer\nGebühren":                                                    1,
		"# To do\nRead this first.\n\n- Small steps\n## Cart\n- Tax":                          4,
		"# To do\n- Small steps\n## Tasks\n- Tax":                                             2,
		"## Cart\n-tax\n-fees\n## Menu\n-logo\n-colors":                                       1,
		"# Shop\n## The total ignores coupons of other shops\n- Seen in May\n- Only in euros": 2,
		"## Tax\n- **Why**: x\n- Size: S\n## Logo\n- **Why**: y\n- Size: M":                   1,
		"## Tax\n- Owner: A\n- Due: May\n- Size: S\n## Logo\n- Size: M\n- Owner: B":           1,
		"====\nMenu\n====\n\nx\n\ny":                                                          2,
		"# To do\n- Owner: A\n## Cart\n- Tax":                                                 2,
		"## Cart\n- Add tax\n## Testing\n- CI is slow":                                        4,
		"## Tax\n- owner: A\n- follow-up: x\n## Logo\n- owner: B\n- follow-up: y":             1,
		"Cart:\nTax":    1,
		"Shop\n~~\nTax": 2,
		"The shop, which we rewrote in the spring of last year,\nhas many users.\n\nTax": 1,
	} {
		f, err := Parse([]byte(file), SplitAuto)
		guessed := slices.ContainsFunc(f.guesses(), func(e Entry) bool { return e.Line == line || e.Line == line+1 })
		if !guessed || !strings.Contains(f.GuessWarning(), "--split") {
			t.Errorf("%q: %+v, %v; want a guess in or directly below line %d, and a warning", file, f, err, line)
		}
	}
}

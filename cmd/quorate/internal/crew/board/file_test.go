package board

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

var layouts = []struct {
	name, split, file string
	prompts           []string
	skipped           string
}{
	{name: "title and list", file: "# Shop\n\nFor tonight.\n\n- One\n* Two\n  wrapped\n3. Three\nwrapped too\n", prompts: []string{"One", "Two\nwrapped", "Three\nwrapped too"}, skipped: "1 heading, 3 notes"},
	{name: "checkboxes", file: "- [ ] One\n  - [x] part\n- [x] Two\n  - [ ] part\n- ~~Three~~\n[ ] Four\n- [ ]\n- [link](url)", prompts: []string{"One\n- [x] part", "part\n\nBacklog section: Two", "Four", "[link](url)"}, skipped: "5 done, 7 empty"},
	{name: "fences", file: "- One\n\n  ```make\n  a:\n  \tb\n  ```\n- Two\n~~~\n# code\n- code\n~~~\n", prompts: []string{"One\n\n```make\na:\n\tb\n```", "Two\n~~~\n# code\n- code\n~~~"}},
	{name: "indented list", file: "Tasks:\n    - One\n    \t- part\n    - Two\nNext:\n- Three", prompts: []string{"One\n- part", "Two", "Three"}, skipped: "1 not a task, 5 not a task"},
	{name: "sections", file: "# Shop\n## Cart\n- One\n## Search\nSlow.\n- Two\n## UI\n### Menu\n- Three\n## Later\n## Done\n- Four",
		prompts: []string{"One\n\nBacklog section: Cart", "Two\n\nBacklog section: Search", "Three\n\nBacklog section: UI > Menu"}, skipped: "1 heading, 5 notes, 10 not ready, 11 done"},
	{name: "headings with criteria", file: "# Shop\nIntro.\n## Round totals\nUse cents.\n- a\n- b\n## Coupons ##\n\nAcceptance:\n- c\n### Notes\nd\n## [x] Old\ne\n## Logo",
		prompts: []string{"Round totals\nUse cents.\n- a\n- b", "Coupons\n\nAcceptance:\n- c\n### Notes\nd", "Logo"}, skipped: "1 heading, 2 notes, 13 done"},
	{name: "verbs over bullets", split: SplitHeadings, file: "## Fix login\n- a\n## Dark mode\n- b", prompts: []string{"Fix login\n- a", "Dark mode\n- b"}},
	{name: "headings in sections", file: "# Cart\n## One\na\n# Search\n## Two\nb", prompts: []string{"One\na\n\nBacklog section: Cart", "Two\nb\n\nBacklog section: Search"}},
	{name: "one task", file: "# Login breaks\nIt does.\n## Steps\n1. a\n## Expected\nb", prompts: []string{"Login breaks\nIt does.\n## Steps\n1. a\n## Expected\nb"}},
	{name: "only headings", file: "One\n===\n\nTwo\n===\n", prompts: []string{"One", "Two"}},
	{name: "plain lines", file: "# To do\nOne\n  more\n#12 is broken\n\n---\nThree", prompts: []string{"One\nmore", "#12 is broken", "Three"}, skipped: "1 heading"},
	{name: "wrapped paragraph", file: "The checkout page, which we rewrote in the spring,\nis broken.\nFix it\nadd tests", prompts: []string{"The checkout page, which we rewrote in the spring,\nis broken.", "Fix it", "add tests"}},
	{name: "hidden text", file: "---\ntitle: x\n---\n- One\n<!--\n- Two\n-->\n\n| a |\n", prompts: []string{"One"}, skipped: "1 not a task, 5 not a task, 9 not a task"},
	{name: "colors", file: "\x1b[31m- One\x1b[0m\n- Two", prompts: []string{"One", "Two"}},
	{name: "all done", file: "- [X] One", skipped: "1 done"},
	{name: "forced headings", split: SplitHeadings, file: "# Cart\n- a\n- b", prompts: []string{"Cart\n- a\n- b"}},
	{name: "forced list", split: SplitList, file: "## Fix soon\n- a", prompts: []string{"a\n\nBacklog section: Fix soon"}},
	{name: "forced lines", split: SplitLines, file: "One\n- Two", prompts: []string{"One", "Two"}},
}

func TestLayouts(t *testing.T) {
	for _, c := range layouts {
		for _, eol := range []string{"\n", "\r\n", "\r", " \n"} {
			f, err := Parse([]byte(strings.ReplaceAll(c.file, "\n", eol)), cmp.Or(c.split, SplitAuto))
			var prompts, skipped []string
			for _, e := range f.Entries {
				prompts = append(prompts, withoutNotes(e.Prompt()))
			}
			for _, s := range f.Skipped {
				skipped = append(skipped, fmt.Sprint(s.Line, " ", strings.Replace(s.Reason, skipNotes, "notes", 1)))
			}
			if err != nil || !slices.Equal(prompts, c.prompts) || strings.Join(skipped, ", ") != c.skipped {
				t.Errorf("%s, %q: %q, skipped %q, %v", c.name, eol, prompts, skipped, err)
				break
			}
		}
	}
}

func TestBadFiles(t *testing.T) {
	for file, want := range map[string]string{
		"":                                      "no task",
		"# Backlog\n":                           "no task",
		"- a\n```\n- b":                         "line 2: the code fence is not closed",
		"- a\n<!-- x\n- b":                      "line 2: the comment is not closed",
		"- a\nPK\x00":                           "line 2 has a NUL",
		strings.Repeat("- a\n", MaxFileTasks+1): "1001 tasks",
		"- a\n- " + strings.Repeat("x", MaxTextBytes+1): "line 2: the task has 131073 bytes",
		strings.Repeat("\n", MaxFileBytes+1):            "the limit is 4194304",
	} {
		if f, err := Parse([]byte(file), SplitAuto); err == nil || !strings.Contains(err.Error(), want) || f.Entries != nil {
			t.Errorf("%.30q: %v, want %s", file, err, want)
		}
	}
	if f, err := Parse([]byte(strings.Repeat("- a\n", MaxFileTasks-1)+"- "+strings.Repeat("x", MaxTextBytes)), SplitAuto); err != nil || len(f.Entries) != MaxFileTasks {
		t.Errorf("at the limits: %d tasks, %v", len(f.Entries), err)
	}
}

// FuzzParse checks that no text is lost: a word on any line is in a prompt, or the line is listed as skipped.
func FuzzParse(f *testing.F) {
	for i, c := range layouts {
		f.Add(c.file, uint8(i), uint8(i))
	}
	for i, c := range backlogs {
		f.Add(c.file, uint8(i), uint8(0))
	}
	f.Fuzz(func(t *testing.T, file string, at, split uint8) {
		const word = "§§"
		lines := splitLines(file)
		i := int(at) % len(lines)
		lines[i] += " " + word
		if !utf8.ValidString(file) || len(lines[i]) > maxTitleRunes { // a section's name is shortened
			return
		}
		parsed, err := Parse([]byte(strings.Join(lines, "\n")), []string{SplitAuto, SplitList, SplitHeadings, SplitLines, SplitCheckboxes, SplitTable}[split%6])
		if parsed.Split == "" || parsed.Split == SplitTable || slices.ContainsFunc(parsed.Skipped, func(s Skipped) bool { return s.Reason == skipBlocked }) {
			return // a record's status is in no prompt, and a blocked task is listed by its first line
		}
		if err == nil && !slices.ContainsFunc(parsed.Entries, func(e Entry) bool { return strings.Contains(e.Prompt(), word) }) &&
			!slices.ContainsFunc(parsed.Skipped, func(s Skipped) bool { return s.Line <= i+1 && i+1 <= s.LastLine }) {
			t.Errorf("line %d of %q is lost: %+v", i+1, lines, parsed)
		}
		for _, e := range parsed.Entries {
			if e.Title() == "" {
				t.Errorf("no title: %+v", e)
			}
		}
	})
}

package board

import (
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/api/text"
)

// Limits of an item's detail in the report. `quorate crew --json` has all of it.
const (
	maxDetailLines = 12
	maxLineRunes   = 500
)

// A section is a heading of the report and the statuses below it.
type section struct {
	title    string
	statuses []string
}

// sections is in the order of the report.
var sections = []section{
	{"Merged", []string{backlog.Merged}},
	{"Closed", []string{backlog.Closed}},
	{"Needs you", []string{backlog.NeedsYou}},
	{"In progress", []string{backlog.Working, backlog.Reviewing, backlog.Merging}},
	{"Waiting", []string{backlog.Waiting}},
	{"Queued", []string{backlog.Queued}},
	{"Dropped", []string{backlog.Dropped}},
	{"Failed", []string{backlog.Failed}},
	{"Cancelled", []string{backlog.Cancelled}},
}

func (s section) of(items []backlog.Item) []backlog.Item {
	return slices.DeleteFunc(slices.Clone(items), func(it backlog.Item) bool { return !slices.Contains(s.statuses, it.Status) })
}

// Report prints the items by status, with the cost of each and the total.
func Report(w io.Writer, items []backlog.Item) {
	var b strings.Builder
	for _, s := range sections {
		list := s.of(items)
		if len(list) == 0 {
			continue
		}
		display.Say(&b, "%s (%d)\n", s.title, len(list))
		costWidth := 0
		for _, it := range list {
			costWidth = max(costWidth, len(it.Cost.String()))
		}
		for _, it := range list {
			display.Say(&b, "  %s  %*s  %s\n", oneLine(it.TaskID), costWidth, it.Cost, oneLine(it.Title))
			for _, line := range details(it, false) {
				display.Say(&b, "      %s\n", line)
			}
		}
		b.WriteByte('\n')
	}
	_, _ = io.WriteString(w, b.String()+strings.Join(summary(items), " ")+"\n") // there is nowhere to report a failure
}

// summary returns two sentences: the number of items in each section, and the total cost.
func summary(items []backlog.Item) []string {
	if len(items) == 0 {
		return []string{"The backlog is empty.", "Add tasks with `quorate crew add`."}
	}
	var counts []string
	for _, s := range sections {
		if n := len(s.of(items)); n > 1 && s.statuses[0] == backlog.NeedsYou {
			counts = append(counts, fmt.Sprintf("%d need you", n))
		} else if n > 0 {
			counts = append(counts, fmt.Sprintf("%d %s", n, strings.ToLower(s.title)))
		}
	}
	total := backlog.Total(items)
	line := "Total cost: " + total.String()
	if total.Unpriced > 0 {
		line += " (" + count(total.Unpriced, "turn") + " without a price)"
	}
	return []string{count(len(items), "task") + ": " + strings.Join(counts, ", ") + ".", line + "."}
}

// activity returns one escaped line that says where an item is, or "" if its status says all.
func activity(it backlog.Item) string {
	switch it.Status {
	case backlog.Merged:
		if it.Commit == "" {
			return ""
		}
		return oneLine(fmt.Sprintf("%.10s on %s", it.Commit, it.Branch))
	case backlog.Working, backlog.Reviewing, backlog.Merging:
		return oneLine(strings.TrimSuffix(it.Agent+" "+it.Status+": "+it.Detail, ": "))
	case backlog.Waiting:
		if !it.Until.IsZero() {
			return oneLine("until " + it.Until.In(time.Local).Format("Mon 2 Jan 15:04 MST") + ": " + it.Detail)
		}
	}
	return oneLine(it.Detail)
}

// quoted returns the escaped lines of s, each marked so that it cannot pass for a line of the report. Of a
// long text it keeps the start and the end, which is where a question or a test's verdict is.
func quoted(s string) (lines []string) {
	for line := range strings.Lines(s) {
		if line = oneLine(line); line != "" {
			lines = append(lines, "| "+line)
		}
	}
	if extra := len(lines) - maxDetailLines; extra > 0 {
		const head = maxDetailLines / 3
		lines = slices.Replace(lines, head, head+extra+1, fmt.Sprintf("(%d more lines: quorate crew --json)", extra+1))
	}
	return lines
}

// oneLine returns s as one line of limited length without control characters. Unlike display.Short, it
// also escapes a color that spans the whole text.
func oneLine(s string) string {
	r := []rune(strings.Join(strings.Fields(s), " "))
	if len(r) > maxLineRunes {
		r = slices.Replace(r, maxLineRunes/2, len(r)-maxLineRunes/2+1, '…')
	}
	return text.Shown(string(r))
}

func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// liveOrder puts the statuses that matter most on a small screen first.
var liveOrder = []string{backlog.Working, backlog.Reviewing, backlog.Merging, backlog.NeedsYou, backlog.Failed,
	backlog.Waiting, backlog.Queued, backlog.Merged, backlog.Closed, backlog.Dropped, backlog.Cancelled}

// Screen returns the escaped lines of the live view: a summary, and as many items as fit in rows.
func Screen(items []backlog.Item, rows int) []string {
	items = slices.Clone(items)
	slices.SortStableFunc(items, func(a, b backlog.Item) int {
		return slices.Index(liveOrder, a.Status) - slices.Index(liveOrder, b.Status)
	})
	lines := append(summary(items), "")
	for i, it := range items {
		next := []string{fmt.Sprintf("%-9s  %s  %7s  %s", statusWord(it.Status), oneLine(it.TaskID), it.Cost, oneLine(it.Title))}
		if line := activity(it); line != "" && it.Status != backlog.Merged {
			next = append(next, strings.Repeat(" ", 11)+line)
		}
		if len(lines)+len(next)+min(len(items)-i-1, 1) > rows {
			lines = append(lines, fmt.Sprintf("and %d more: quorate crew", len(items)-i))
			break
		}
		lines = append(lines, next...)
	}
	return lines[:max(min(len(lines), rows), 0)]
}

func statusWord(status string) string { return strings.ReplaceAll(status, "_", " ") }

// Changed returns the items of now that are new or differ from those of before.
func Changed(before, now []backlog.Item) []backlog.Item {
	old := make(map[string]backlog.Item, len(before))
	for _, it := range before {
		it.Until = it.Until.UTC() // makes equal times compare equal
		old[it.TaskID] = it
	}
	return slices.DeleteFunc(slices.Clone(now), func(it backlog.Item) bool {
		it.Until = it.Until.UTC()
		return reflect.DeepEqual(old[it.TaskID], it)
	})
}

// Line returns an item as one escaped line of a log.
func Line(it backlog.Item) string {
	line := fmt.Sprintf("%-9s  %s  %s  %s", statusWord(it.Status), oneLine(it.TaskID), it.Cost, oneLine(it.Title))
	if more := activity(it); more != "" {
		line += "  (" + more + ")"
	}
	return line
}

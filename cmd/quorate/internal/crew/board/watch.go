package board

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api/backlog"
)

// liveOrder puts the statuses that matter most on a small screen first.
var liveOrder = []string{backlog.Working, backlog.Reviewing, backlog.Merging, backlog.NeedsYou, backlog.Failed,
	backlog.Waiting, backlog.Queued, backlog.Merged, backlog.Cancelled}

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
		return old[it.TaskID] == it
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

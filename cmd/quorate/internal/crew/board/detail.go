package board

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/api/text"
)

// maxFlagLines limits the flags of an item in the report.
const maxFlagLines = 5

// Show prints one item with its files, and with its texts in full.
func Show(w io.Writer, it backlog.Item) error {
	err := display.Say(w, "%s  %s\n  %s, cost %s\n", oneLine(it.TaskID), oneLine(it.Title), statusWord(it.Status), it.Cost)
	for _, line := range details(it, true) {
		err = cmp.Or(err, display.Say(w, "  %s\n", line))
	}
	return err
}

// details returns the escaped lines that follow an item's title.
func details(it backlog.Item, full bool) (lines []string) {
	quote := quoted
	if full {
		quote = quotedInFull
	}
	stopped := it.Status == backlog.NeedsYou || it.Status == backlog.Failed || it.Status == backlog.Cancelled
	if it.DecidedBy != "" {
		lines = append(lines, oneLine(it.Decided()))
	}
	if line := activity(it); line != "" && !stopped {
		lines = append(lines, line)
	}
	if stopped || it.Status == backlog.Merged {
		lines = append(lines, quote(it.Detail)...)
	}
	if it.Change != nil {
		lines = append(lines, changeLines(it.Change, full)...)
	}
	if !strings.Contains(it.Detail, strings.TrimSpace(it.Summary)) {
		lines = append(append(lines, "summary:"), quote(it.Summary)...)
	}
	if f := it.TestFailure; f != nil {
		if !strings.Contains(it.Detail, strings.TrimSpace(f.Output)) {
			lines = append(append(lines, "failing output:"), quote(f.Output)...)
		}
		if f.Log != "" {
			lines = append(lines, "log: "+oneLine(f.Log))
		}
	}
	if it.Branch != "" && (stopped || it.Status == backlog.Closed) {
		lines = append(lines, "branch: "+oneLine(it.Branch))
	}
	if it.CanAccept() && it.Change != nil && it.Change.Diff != "" {
		if full {
			lines = append(append(lines, "diff:"), quote(it.Change.Diff)...)
		} else {
			lines = append(lines, "diff: quorate crew show "+oneLine(it.TaskID))
		}
	}
	return append(lines, commands(it)...)
}

// changeLines returns a change's diffstat and flags.
func changeLines(c *backlog.Change, full bool) []string {
	lines := []string{oneLine(c.String())}
	if full {
		for _, f := range c.Stats {
			lines = append(lines, fmt.Sprintf("  %-12s %s", f.Lines(), oneLine(f.Path)))
		}
	}
	for i, f := range c.Flags {
		if i == maxFlagLines && !full {
			return append(lines, fmt.Sprintf("(%d more flags: quorate crew --json)", len(c.Flags)-i))
		}
		lines = append(lines, oneLine("flag ("+f.Kind+"): "+strings.TrimPrefix(f.Path+": "+f.Detail, ": ")))
	}
	return lines
}

// commands returns the commands that continue a stopped item. They have its whole ID, which stays unique and
// needs no --backlog.
func commands(it backlog.Item) (lines []string) {
	id := oneLine(it.TaskID)
	if it.TakesReply() {
		lines = append(lines, "reply: quorate crew reply "+id+` "TEXT"`)
	}
	if it.CanRetry() {
		lines = append(lines, "retry: quorate task retry "+id)
	}
	if it.CanAccept() {
		lines = append(lines, "accept: quorate crew accept "+id)
	}
	if it.TakesReply() || it.CanRetry() {
		lines = append(lines, "close: quorate crew close "+id)
	}
	return lines
}

// quotedInFull is like quoted, but keeps every line and its indentation.
func quotedInFull(s string) (lines []string) {
	for line := range strings.Lines(strings.ReplaceAll(s, "\t", "    ")) {
		lines = append(lines, "| "+text.Shown(strings.TrimRight(line, "\r\n")))
	}
	return lines
}

package crew

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unicode"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client/durable"
)

// Limits on the output of a command.
const (
	maxCapture = 32 << 20 // the end that is searched for failures
	maxLog     = 2 << 20  // kept as a file
	maxOutput  = 8 << 10  // passed to the agent and the report
)

var (
	failedLine  = lazyregexp.New(`^\W*(not ok|FAIL|Fail(ed|ure)|ERROR|panic:|Traceback|E  |\d+\) )|^\s*[✕✖✗✘×●]|\bFAILED\b`)
	suspectLine = lazyregexp.New(`(?i)fail|error|exception|assert|expected|panic|fatal`)
	passedLine  = lazyregexp.New(`^\W*(ok|PASS|RUN|Subtest)\b|^\s*[✓✔√]|\bPASSED\b| ok\s*$`)
)

// excerpt shortens output to about limit bytes. It keeps the end and, with their context, the lines that
// a passing run does not print: first failed tests, then other errors, then the rest.
func excerpt(output, passing string, limit int) string {
	if len(output) <= limit {
		return output
	}
	const before, after, gap = 2, 15, "[…]\n"
	lines := strings.Split(output, "\n")
	kept, left := make([]string, len(lines)), limit
	keep := func(i int) {
		if kept[i] != "" || left <= 0 {
			return
		}
		line := lines[i]
		if half := limit / 16; len(line) > 2*half {
			line = strings.ToValidUTF8(line[:half], "") + tail(line, half)
		}
		kept[i] = line + "\n"
		left -= len(kept[i])
	}
	for i := len(lines) - 1; i >= 0 && left > limit*7/8; i-- {
		keep(i)
	}
	usual := map[string]bool{}
	for line := range strings.SplitSeq(passing, "\n") {
		usual[withoutDigits(line)] = true
	}
	for _, matches := range []func(string) bool{failedLine().MatchString, suspectLine().MatchString, func(string) bool { return true }} {
		for i := 0; i < len(lines) && left > 0; i++ {
			if usual[withoutDigits(lines[i])] || passedLine().MatchString(lines[i]) || !matches(lines[i]) {
				continue
			}
			for k := max(0, i-before); k < min(len(lines), i+after); k++ {
				keep(k)
			}
		}
	}
	for i := range kept {
		if kept[i] == "" && (i+1 == len(kept) || kept[i+1] != "") {
			kept[i] = gap
		}
	}
	return strings.TrimSpace(strings.Join(kept, ""))
}

// withoutDigits removes the counters and durations that differ between two runs of a test.
func withoutDigits(line string) string {
	return strings.Join(strings.FieldsFunc(line, unicode.IsDigit), "")
}

var colorCode = lazyregexp.New(`\x1b\[[0-9;]*[A-Za-z]`)

// keepOutput stores a failure's redacted output as a file of the attempt, which every host can read. If a
// is nil or that fails, it overwrites a file on this host.
func (r *runner) keepOutput(ctx context.Context, a *durable.Attempt, output, passing string) *backlog.TestFailure {
	f := &backlog.TestFailure{Output: excerpt(output, passing, maxOutput)}
	path := filepath.Join(r.home, "base.log")
	if a != nil {
		name := fmt.Sprintf("output-%d.log", time.Now().UnixMilli())
		upload := api.FileUpload{AgentID: a.AgentID, Epoch: a.Epoch, ContentType: "text/plain; charset=utf-8"}
		if _, err := r.Client.PutFile(ctx, a.ID, name, upload, strings.NewReader(output)); err == nil {
			f.Log = "quorate task file " + a.ID + " " + name
			return f
		}
		path = filepath.Join(r.home, a.ID+".log")
	}
	if os.WriteFile(path, []byte(output), 0o600) == nil {
		f.Log = path
	}
	return f
}

// expandTabs prepares a command's output for an error, in which the CLI would print a tab as an escape.
func expandTabs(output string) string { return strings.ReplaceAll(output, "\t", "    ") }

// describeFailure returns the excerpt and the location of the whole output.
func describeFailure(f *backlog.TestFailure) string {
	if f.Log == "" {
		return f.Output
	}
	return f.Output + "\nWhole output: " + f.Log
}

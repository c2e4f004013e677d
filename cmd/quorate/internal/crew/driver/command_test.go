//go:build unix

package driver

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

func commandFor(t *testing.T, line string, args ...string) Driver {
	t.Helper()
	d, err := New(Config{Name: "command", Command: line, Args: args})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestCommandOutcomes(t *testing.T) {
	free := Usage{Known: true}
	for _, c := range []struct {
		line, message, reason string
		status                Status
		usage                 Usage
		wait                  time.Duration
	}{
		{line: `read -r p && echo "got $p"; echo noise >&2`, status: Finished, message: "got Round $totals"},
		{line: `echo "$QUORATE_CREW_MAX_USD"`, status: Finished, message: "2.5"},
		{line: `echo 'Which currency?' >&2`, status: Finished, message: "Which currency?"},
		{line: `echo done; printf '{"cost_usd":0.25}\r\n\n'`, status: Finished, message: "done", usage: Usage{USD: 0.25, Known: true}},
		{line: `echo '{"total_cost_usd":0,"result":"ok"}'`, status: Finished, message: "ok", usage: free},
		{line: `echo '{"cost_usd":-1,"total_cost_usd":1,"message":"m"}'`, status: Finished, message: "m"},
		{line: `echo '{"cost_usd":null}'`, status: Finished},
		{line: `echo '{"cost_usd":"free"}'`, status: Finished},
		{line: `echo '{"cost_usd":1e999}'`, status: Finished},
		{line: `echo '{"tests":3}'`, status: Finished, message: `{"tests":3}`},
		{line: `echo '{"retry_after_seconds":60}'`, status: Finished},
		{line: `exit 75`, status: Limited, reason: "usage limit"},
		{line: `echo '{"retry_after_seconds":-5}'; exit 75`, status: Limited},
		{line: `echo '{"retry_after_seconds":7200,"cost_usd":0,"message":"no quota"}'; exit 1`, status: Limited, message: "no quota", reason: "no quota",
			usage: free, wait: 2 * time.Hour},
		{line: `echo half; echo broken >&2; exit 3`, message: "half", reason: "exit status 3: broken"},
		{line: `kill -9 $$`, reason: "killed"},
	} {
		before := time.Now()
		out := commandFor(t, c.line).Run(t.Context(), Turn{Dir: t.TempDir(), Prompt: "Round $totals", MaxUSD: 2.5})
		if out.Status != c.status || out.Message != c.message || out.Usage != c.usage || !strings.Contains(out.Reason, c.reason) || out.Conversation != "" {
			t.Errorf("%s: got %+v", c.line, out)
		}
		if c.wait == 0 && !out.ResetsAt.IsZero() || c.wait > 0 && (out.ResetsAt.Before(before.Add(c.wait)) || out.ResetsAt.After(time.Now().Add(c.wait))) {
			t.Errorf("%s: resets at %v", c.line, out.ResetsAt)
		}
	}
}

func TestCommandLogsLargeOutputAndNeedNotReadThePrompt(t *testing.T) {
	characters, largest := 0, 0
	out := commandFor(t, `yes é | head -n 1000000 | tr -d '\n'; echo; echo`, "the end").Run(t.Context(), Turn{
		Dir: t.TempDir(), Prompt: strings.Repeat("x", 1<<20),
		Observe: func(e Event) { characters, largest = characters+strings.Count(e.Log, "é"), max(largest, len(e.Log)) },
	})
	if out.Status != Finished || len(out.Message) > MaxMessage || !strings.HasSuffix(out.Message, "é\nthe end") || !utf8.ValidString(out.Message) {
		t.Errorf("got status %v (%s) and a message of %d bytes", out.Status, out.Reason, len(out.Message))
	}
	if characters != 1000000 || largest > 4*maxLogLine {
		t.Errorf("logged %d characters in events of up to %d bytes", characters, largest)
	}
}

func TestCommandIsStopped(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	d := commandFor(t, `trap 'exit 0' TERM; echo '{"cost_usd":1}'; sleep 600 & wait`)
	out := d.Run(ctx, Turn{Dir: t.TempDir(), Observe: func(Event) { cancel() }})
	if out.Status != Failed || out.Usage != (Usage{USD: 1}) {
		t.Errorf("after cancellation: %+v", out)
	}
	out = d.Run(t.Context(), Turn{Dir: t.TempDir(), Silence: 10 * time.Millisecond})
	if out.Status != Failed || !strings.Contains(out.Reason, "no output") {
		t.Errorf("after silence: %+v", out)
	}
}

func TestCommandCheckRunsNothing(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "plain.sh"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"touch ran":                     "",
		"X=1 touch ran":                 "",
		"if true; then touch ran; fi":   "",
		"agent () { touch ran; }":       "",
		"no-such-agent -p || touch ran": "",
		"no-such-agent -p":              "not on the PATH",
		"./plain.sh":                    "not an executable file",
		"touch ran; echo 'open":         "syntax",
	} {
		err := commandFor(t, line).Check(t.Context(), dir, nil)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "ran")); err == nil {
		t.Error("Check ran the command")
	}
}

func FuzzCommandReport(f *testing.F) {
	f.Add("text\n" + `{"cost_usd":1,"retry_after_seconds":2,"message":"m"}`)
	f.Fuzz(func(t *testing.T, stdout string) {
		r := parseCommandReport(stdout)
		if !(r.usage.USD >= 0 && r.usage.USD <= maxTurnUSD) || r.retryAfter < 0 || r.retryAfter > maxRetryAfter || len(messageTail(r.message)) > MaxMessage {
			t.Fatalf("got %+v", r)
		}
	})
}

package main

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

const devHint = "Start a local cluster with `quorate dev`"

// refuseConnections gives the test an empty environment and a mock network that refuses every connection.
func refuseConnections(t *testing.T) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "QUORATE_") {
			t.Setenv(name, "") // restores it afterwards
			os.Unsetenv(name)
		}
	}
	home := t.TempDir()
	for _, name := range []string{"HOME", "XDG_CONFIG_HOME", "XDG_CACHE_HOME", "CLAUDE_CONFIG_DIR", "PATH"} {
		t.Setenv(name, home)
	}
	t.Chdir(home)
	dialNode = func(context.Context, string, string) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	t.Cleanup(func() { dialNode = nil })
}

func TestRefusedDefaultAddressIsExplained(t *testing.T) {
	refuseConnections(t)
	if err := os.WriteFile("cases.jsonl", []byte(`{"input":"q","expect":"a"}`), 0o644); err != nil {
		t.Fatal(err)
	}
	stderrOf := func(line string) string {
		var stderr strings.Builder
		if code := run(strings.Fields(line+" --patience 1ms"), strings.NewReader(""), io.Discard, &stderr); code != exitRefused {
			t.Errorf("%s: exit code %d: %s", line, code, &stderr)
		}
		return stderr.String()
	}
	for _, line := range []string{"status", "doctor", "task list", "submit lint:go", "console", "backup create b.qbk", "ledger verify",
		"local", "local --mcp", "connect claude-code --yes", "crew status --backlog c", "eval cases.jsonl --can answer:x", "status --json", "doctor --json"} {
		got := stderrOf(line)
		if !strings.Contains(got, devHint) || strings.HasSuffix(line, "--json") && !json.Valid([]byte(got)) {
			t.Errorf("%s: %s", line, got)
		}
		if got := stderrOf(line + " --api node.invalid"); strings.Contains(got, devHint) {
			t.Errorf("%s with another address: %s", line, got)
		}
	}
}

// hintWatcher is a log that ends a context once it gets the hint.
type hintWatcher struct{ found context.CancelCauseFunc }

func (w hintWatcher) Write(p []byte) (int, error) {
	if strings.Contains(string(p), devHint) {
		w.found(io.EOF)
	}
	return len(p), nil
}

// An agent retries for ever, so the hint must be in its log.
func TestAgentLogsRefusedDefaultAddress(t *testing.T) {
	refuseConnections(t)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	k, err := newGrammar(t, nil).Parse([]string{"agent", "run", "--id", "a", "--can", "lint:go", "--drain", "1ms", "--", self})
	if err != nil {
		t.Fatal(err)
	}
	bounded, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ctx, found := context.WithCancelCause(bounded)
	defer found(nil)
	k.BindTo(ctx, (*context.Context)(nil))
	err = k.Run(console{strings.NewReader(""), io.Discard, hintWatcher{found}})
	if context.Cause(ctx) != io.EOF {
		t.Errorf("the log has no hint; the agent returned %v", err)
	}
}

func TestOverviewNamesTheFirstCommand(t *testing.T) {
	if help := helpOf(t, ""); !strings.Contains(help, "need `quorate dev` first") {
		t.Errorf("the overview does not say how to get a cluster:\n%s", help)
	}
}

//go:build e2e

package main

import (
	"bytes"
	"fmt"
	"log/slog"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node"
)

// BenchmarkHook measures hook latency on one node, excluding process startup. Each iteration runs a
// new session: start, first edit (which creates the task), further edits and end.
func BenchmarkHook(b *testing.B) {
	n, err := node.Open(node.Config{DataDir: b.TempDir(), APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", BootstrapExpect: 1, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		b.Fatal(err)
	}
	defer n.Close()
	if err := n.AwaitReady(b.Context()); err != nil {
		b.Fatal(err)
	}
	home, repo := b.TempDir(), b.TempDir()
	b.Setenv("HOME", home)
	b.Setenv("XDG_CONFIG_HOME", filepath.Join(home, "config"))
	b.Setenv("XDG_CACHE_HOME", filepath.Join(home, "cache"))
	if out, err := exec.Command("git", "init", "-q", repo).CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	x := &logins.Agent{Login: logins.Login{API: []string{"http://" + n.APIAddr()}}, Name: "bench", Program: coding.ClaudeCode}
	if err := x.Save(); err != nil {
		b.Fatal(err)
	}
	took := map[string][]time.Duration{}
	send := func(what string, session int, event string) {
		var out, stderr bytes.Buffer
		in := fmt.Sprintf(`{"session_id":"s%d","cwd":%q,%s}`, session, repo, event)
		began := time.Now()
		handleHookEvent(b.Context(), console{strings.NewReader(in), &out, &stderr})
		took[what] = append(took[what], time.Since(began))
		if stderr.Len() > 0 || strings.Contains(out.String(), "deny") {
			b.Fatal(what, out.String(), stderr.String())
		}
	}
	edit := func(session, file int) string {
		return fmt.Sprintf(`"hook_event_name":"PreToolUse","tool_name":"Edit","tool_input":{"file_path":%q}`, filepath.Join(repo, fmt.Sprintf("%d-%d.go", session, file)))
	}
	for s := 0; b.Loop(); s++ {
		send("start", s, `"hook_event_name":"SessionStart"`)
		send("first-edit", s, edit(s, 0))
		send("edit", s, edit(s, 1))
		send("same-file", s, edit(s, 1))
		send("end", s, `"hook_event_name":"SessionEnd"`)
	}
	for what, all := range took {
		slices.Sort(all)
		b.ReportMetric(all[len(all)/2].Seconds()*1e3, what+"-p50-ms")
	}
}

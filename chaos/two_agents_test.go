//go:build e2e

package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// shellCode matches the shell scripts in a docs page.
var shellCode = regexp.MustCompile("(?s)```sh\n(#!/bin/sh\n.*?)```")

// TestTwoAgentsInShell runs the scripts of docs/develop/agents.md unmodified. It kills and restarts a
// shard leader before each request, which must not change any response.
func TestTwoAgentsInShell(t *testing.T) {
	t.Parallel()
	curl, err := exec.LookPath("curl")
	if _, e := exec.LookPath("jq"); err != nil || e != nil {
		t.Skip("the scripts need curl and jq") // optional locally; .ci/run installs jq
	}
	page, err := os.ReadFile("../docs/develop/agents.md")
	if err != nil {
		t.Fatal(err)
	}
	scripts := shellCode.FindAllStringSubmatch(string(page), -1)
	if len(scripts) != 2 {
		t.Fatalf("docs/develop/agents.md has %d scripts", len(scripts))
	}
	c, err := proc.Start(t.Context(), proc.Config{Binary: binary(t), Dir: t.TempDir(), Shards: 1}) // more shards would slow down the ten restarts
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	k := &killer{t: t, c: c}
	gate := httptest.NewServer(k)
	defer gate.Close()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "curl"), fmt.Appendf(nil, "#!/bin/sh\n%[1]s -sS %[2]s/ && exec %[1]s \"$@\"\n", curl, gate.URL), 0o755); err != nil {
		t.Fatal(err)
	}
	output := [2]transcript{{awaits: "registered"}, {awaits: "lease_seconds"}}
	var wait, others sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	for i, s := range scripts {
		cmd := exec.CommandContext(ctx, "/bin/sh", "-c", s[1])
		cmd.Dir = t.TempDir()
		cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "NODE="+c.Nodes()[i].URL())
		cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &output[i], &output[i], time.Second
		printed := output[i].printed()
		wait.Go(func() {
			defer output[i].end()
			if err := cmd.Run(); err != nil {
				t.Errorf("script %d: %v", i+1, err)
			}
		})
		<-printed // Bob is registered, as a handoff requires, and Ada has the task
	}
	others.Go(func() {
		defer stop()
		tryToSteal(t, ctx, c)
	})
	wait.Wait()
	stop()
	others.Wait()
	for i, want := range [][]string{
		{"healthy", "accepted", "completed"},
		{"healthy", "ready", "held", "offered", "accepted"},
	} {
		if got := states(&output[i]); !slices.Equal(got, want) {
			t.Errorf("script %d received the states %v, want %v:\n%s", i+1, got, want, output[i].text.String())
		}
	}
	t.Logf("%d nodes were killed", k.kills)
}

// tryToSteal tries to claim Ada's and Bob's work until ctx is done. Every attempt must fail.
func tryToSteal(t *testing.T, ctx context.Context, c *proc.Cluster) {
	cl, err := client.New(client.Config{URLs: c.URLs(), Patience: eventWait})
	if err != nil {
		t.Error(err)
		return
	}
	defer cl.Close()
	_, err = cl.Register(ctx, api.Manifest{AgentID: "eve", Capabilities: []api.Capability{{Action: "write", Target: "page"}}})
	for err == nil {
		var got api.Leases
		if got, err = cl.Lease(ctx, api.LeaseRequest{AgentID: "eve", Max: 1, WaitSeconds: 1}); len(got.Tasks) > 0 {
			t.Errorf("the third agent leased %+v", got.Tasks)
			return
		}
	}
	if ctx.Err() == nil {
		t.Error(err)
	}
}

// transcript captures a script's output.
type transcript struct {
	text   bytes.Buffer
	awaits string // output to wait for
	done   chan struct{}
}

// printed returns a channel that is closed when the script prints the awaited output or exits.
func (x *transcript) printed() <-chan struct{} {
	x.done = make(chan struct{})
	return x.done
}

func (x *transcript) Write(b []byte) (int, error) {
	x.text.Write(b)
	if x.awaits != "" && strings.Contains(x.text.String(), x.awaits) {
		x.end()
	}
	return len(b), nil
}

func (x *transcript) end() {
	if x.awaits != "" {
		x.awaits = ""
		close(x.done)
	}
}

// states returns the state in each response.
func states(output *transcript) (out []string) {
	for line := range strings.Lines(output.text.String()) {
		var x struct{ State string }
		if json.Unmarshal([]byte(line), &x) == nil && x.State != "" {
			out = append(out, x.State)
		}
	}
	return out
}

// killer kills and restarts a shard leader on each request, cycling through the shards.
type killer struct {
	t     *testing.T
	c     *proc.Cluster
	mu    sync.Mutex
	kills int
}

func (k *killer) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.c.AwaitFormed(r.Context()); err != nil {
		k.t.Error(err)
		return
	}
	const shards = 2 // the control shard and one task shard
	n, err := driver.Leader(r.Context(), k.c, uint32(k.kills%shards))
	if err != nil {
		k.t.Error(err)
		return
	}
	k.kills++
	n.Kill()
	if err := n.Start(); err != nil {
		k.t.Error(err)
	}
}

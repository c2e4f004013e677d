//go:build e2e && unix

package workertest_test

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/execagent"
)

// A command that ignores SIGTERM is killed, so it never needs to be abandoned.
func TestHungCommandFreesItsSlotAndTheDrainNamesItsTask(t *testing.T) {
	t.Parallel() // runs after the tests in virtual time, which replace the random source that its HTTP/2 pings read
	n, dir := openNode(t), t.TempDir()
	c, err := client.New(client.Config{URLs: []string{n.APIAddr()}})
	must(t, err)
	defer c.Close()
	log, err := os.Create(filepath.Join(dir, "log"))
	must(t, err)
	defer log.Close()
	agent, err := execagent.New(execagent.Config{Client: c, Grace: 100 * time.Millisecond, Logger: slog.New(slog.NewTextHandler(log, nil)),
		Manifest: api.Manifest{AgentID: "sh", Version: "1", Capabilities: []api.Capability{{Action: "pay", Target: "bank"}}},
		Command:  []string{"sh", "-c", `trap "" TERM; touch "$0/$QUORATE_TASK_ID"; sleep 3600`, dir}})
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- agent.Run(ctx) }()
	defer func() {
		agent.Abort()
		must(t, <-ended)
	}()
	await := func(what string, done func() bool) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(10 * time.Millisecond) { // files give no notification
			if time.Now().After(deadline) {
				t.Fatalf("timed out waiting for %s", what)
			}
		}
	}
	run := func() string {
		t.Helper()
		v, err := c.Submit(t.Context(), pay(api.TaskSpec{}))
		must(t, err)
		await("the command to start", func() bool {
			_, err := os.Stat(filepath.Join(dir, v.TaskID))
			return err == nil
		})
		return v.TaskID
	}
	_, err = c.CancelTree(t.Context(), run(), "test")
	must(t, err)
	id := run()
	stop()
	await("the drain's message", func() bool {
		text, err := os.ReadFile(log.Name())
		return err == nil && strings.Contains(string(text), "waiting up to 60 s") && strings.Contains(string(text), "pay:bank "+id)
	})
}

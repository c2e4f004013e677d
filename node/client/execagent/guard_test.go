package execagent

import (
	"context"
	"log/slog"
	"os"
	"os/exec"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/quorate/quorate/node/api"
)

// wrapperScript is the environment variable that makes the test binary run a task's command like an
// agent, so that a test can kill it.
const wrapperScript = "EXECAGENT_TEST_SCRIPT"

func TestMain(m *testing.M) {
	if script := os.Getenv(wrapperScript); script != "" {
		a := &Agent{cfg: Config{Command: []string{"sh", "-c", script}, Grace: time.Minute, Logger: slog.Default()}}
		a.command(context.Background(), api.Lease{TaskID: "t", Epoch: 1})
		return
	}
	goleak.VerifyTestMain(m)
}

// Killing an agent also kills the command and its children, so they cannot overlap with the task's
// next holder.
func TestWrapperKilled(t *testing.T) {
	script, up, gone := family(t, "wait")
	wrapper := exec.Command(os.Args[0])
	// Overfill the pipe, so that the script blocks until the guard knows its process group.
	wrapper.Env = append(os.Environ(), wrapperScript+"=dd if=/dev/zero bs=1024 count=200 2>/dev/null; "+script)
	if err := wrapper.Start(); err != nil {
		t.Fatal(err)
	}
	next(t, up, "command")
	if err := wrapper.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = wrapper.Wait() // killed
	next(t, gone, "end of what the command started")
}

package execagent

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// stopScript runs script in a shell, and stops it when it has written a line to the FIFO "up". The script can start
// tool.sh with the given text. The result is the content of the file "log" when the command counts as ended.
func stopScript(t *testing.T, shell, script, tool string, grace time.Duration) string {
	t.Helper()
	if _, err := exec.LookPath(shell); err != nil {
		t.Skip(err) // needs bash, dash or python3
	}
	dir := t.TempDir()
	up := openFifo(t, filepath.Join(dir, "up"))
	openFifo(t, filepath.Join(dir, "ready"))
	if err := os.WriteFile(filepath.Join(dir, "tool.sh"), []byte(tool), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(shell, "-c", script)
	cmd.Dir = dir
	p, err := start(cmd, nil)
	if err != nil {
		t.Fatal(err)
	}
	_ = up.SetReadDeadline(time.Now().Add(time.Minute)) // only reached if the script is broken
	if _, err := bufio.NewReader(up).ReadString('\n'); err != nil {
		t.Errorf("the script did not start: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	stopped := make(chan bool, 1)
	go func() { stopped <- p.supervise(ctx, grace) }()
	if !next(t, stopped, "end of the command") {
		t.Error("the command does not count as stopped")
	}
	log, _ := os.ReadFile(filepath.Join(dir, "log")) // the caller reports an empty log
	return string(log)
}

// The wrapper forwards SIGTERM as SIGUSR1, so that the log shows the sender.
func TestStopLeavesForwardingToTheCommand(t *testing.T) {
	t.Parallel()
	const wrapper = `set -m; sh tool.sh & tool=$!; set +m
		trap 'sleep 0.2; kill -USR1 $tool; wait $tool; exit' TERM
		read -r x <ready; echo >up; wait`
	const tool = `trap 'echo direct >>log; exit' TERM; trap 'echo forwarded >>log; exit' USR1
		echo >ready; while :; do sleep 0.05; done`
	if log := stopScript(t, "bash", wrapper, tool, time.Hour); log != "forwarded\n" {
		t.Errorf("the tool logged %q, want only the forwarded signal", log)
	}
}

func TestOtherGroupsGetTheRestOfTheGracePeriod(t *testing.T) {
	t.Parallel()
	const script = `set -m; sh tool.sh & set +m; read -r x <ready; echo >up; wait`
	const tool = `trap 'echo term >>log; sleep 0.3; echo clean >>log; exit' TERM
		echo >ready; while :; do sleep 0.05; done`
	if log := stopScript(t, "bash", script, tool, time.Hour); log != "term\nclean\n" {
		t.Errorf("the tool logged %q, want one SIGTERM and its cleanup", log)
	}
}

// The command exits while the tool cleans up. The wrapper forwards SIGTERM as SIGUSR1.
func TestCleanupGetsNoSecondSignalWhenTheCommandExits(t *testing.T) {
	t.Parallel()
	const startTool = `set -m; sh tool.sh & tool=$!; set +m; `
	const tool = `trap 'echo direct >>log' TERM; trap 'forwarded=1' USR1
		echo >ready; until [ "$forwarded" ]; do sleep 0.05; done; sleep 0.3; echo clean >>log`
	for name, script := range map[string]string{
		"wrapper":        startTool + `trap 'kill -USR1 $tool; exit' TERM; read -r x <ready; echo >up; wait`,
		"nested wrapper": startTool + `(trap 'kill -USR1 $tool; exit' TERM; read -r x <ready; sleep 1000 & echo >up; wait); echo finished`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if log := stopScript(t, "bash", script, tool, time.Hour); log != "clean\n" {
				t.Errorf("the tool logged %q, want only its cleanup", log)
			}
		})
	}
}

func TestHandlerThatDoesNotForwardLeavesOtherGroupsToSIGKILL(t *testing.T) {
	t.Parallel()
	const script = `set -m; sh tool.sh & set +m; trap exit TERM; read -r x <ready; echo >up; wait`
	const tool = `trap 'echo term >>log; exit' TERM; echo >ready; while :; do sleep 0.05; done`
	if log := stopScript(t, "bash", script, tool, 500*time.Millisecond); log != "" {
		t.Errorf("the tool logged %q, want no SIGTERM", log)
	}
}

func TestScriptWithoutAHandlerHasItsOtherGroupsSignalled(t *testing.T) {
	t.Parallel()
	const tool = `trap 'echo term >log; exit' TERM; echo >ready; while :; do sleep 0.05; done`
	const plain = `(read -r x <ready; echo >up) & timeout 1000 sh tool.sh; echo finished`
	for _, shell := range []string{"bash", "dash"} {
		t.Run(shell, func(t *testing.T) {
			t.Parallel()
			if log := stopScript(t, shell, plain, tool, 10*time.Second); log != "term\n" {
				t.Errorf("the tool logged %q, want SIGTERM", log)
			}
		})
	}
}

// Like tini, the launcher takes the signal with sigwait, so it has no handler. It forwards SIGTERM as SIGUSR1.
func TestLauncherWithoutAHandlerMayForward(t *testing.T) {
	t.Parallel()
	const launcher = `import os, signal, subprocess
tool = subprocess.Popen(["sh", "tool.sh"], preexec_fn=os.setpgrp)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
open("ready").readline()
print(file=open("up", "w"), flush=True)
signal.sigwait([signal.SIGTERM])
tool.send_signal(signal.SIGUSR1)
tool.wait()`
	const tool = `trap 'echo direct >>log' TERM; trap 'forwarded=1' USR1
		echo >ready; until [ "$forwarded" ]; do sleep 0.05; done; sleep 0.3; echo clean >>log`
	if log := stopScript(t, "python3", launcher, tool, time.Hour); log != "clean\n" {
		t.Errorf("the tool logged %q, want only its cleanup", log)
	}
}

//go:build unix && integration

package execagent

import (
	"os/exec"
	"testing"
	"time"
)

// The command exits while the end of its output is still in the pipe, as it does when the disk is slow.
func TestSlowWriterGetsTheWholeOutput(t *testing.T) {
	t.Parallel()
	const size = 40000 // more than one read of io.Copy, and less than a pipe holds
	got := 0
	cmd := exec.Command("head", "-c", "40000", "/dev/zero")
	cmd.Stdout = writerFunc(func(p []byte) {
		if got == 0 {
			time.Sleep(2 * pipeWait) // the slow write, which must outlast the wait for the pipes
		}
		got += len(p)
	})
	var supervisor Supervisor
	defer supervisor.Close()
	if err := supervisor.Run(t.Context(), cmd, time.Second); err != nil || got != size {
		t.Errorf("got %d bytes and error %v, want %d bytes", got, err, size)
	}
}

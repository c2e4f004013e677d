package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/node/api"
)

// runAtTerminal returns what a command prints to a pseudo-terminal.
func runAtTerminal(t *testing.T, args []string) string {
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer screen.Close()
	n, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	tty, err := os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	run(args, nil, tty, tty)
	_ = tty.Close()
	shown, _ := io.ReadAll(screen) // a closed terminal ends with EIO
	return string(shown)
}

func TestOnlyATerminalGetsTheBriefTask(t *testing.T) {
	const id = "t000g38lf0o5rcv1u7k2m9hs4ba"
	for _, c := range []struct {
		command, state string
		brief          bool
	}{
		{"get", "completed", true},
		{"get --all", "completed", false},
		{"get", "awaiting_approval", false},
		{"cancel", "cancelled", true},
		{"approve", "ready", true},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(api.Task{TaskID: id, State: c.state})
		}))
		args := strings.Fields("task " + c.command + " " + id + " --api " + node.URL)
		if got := runAtTerminal(t, args); !strings.Contains(got, c.state) || strings.Contains(got, "epoch") == c.brief {
			t.Errorf("%s of a task that is %s, at a terminal: got %q, want brief = %t", c.command, c.state, got, c.brief)
		}
		var piped strings.Builder
		run(args, nil, &piped, &piped)
		if !strings.Contains(piped.String(), "epoch") {
			t.Errorf("%s in a pipe: got %q, want every field", c.command, &piped)
		}
		node.Close()
	}
}

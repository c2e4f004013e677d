package main

import (
	"bufio"
	"errors"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"quorate": func() {
		hookTimeout = time.Minute // the production timeout is too short for a loaded machine
		main()
	}})
}

// commands are the custom testscript commands.
var commands = map[string]func(*testscript.TestScript, bool, []string){
	"exits":   exits,
	"cluster": startCluster,
	"field":   field,
}

func TestUsage(t *testing.T) {
	if testing.Short() {
		t.Skip("runs the command in many processes")
	}
	t.Parallel()
	testscript.Run(t, testscript.Params{Dir: "testdata/usage", Cmds: commands, RequireExplicitExec: true, Setup: clean})
}

// clean removes inherited QUORATE_* variables from a script's environment.
func clean(e *testscript.Env) error {
	var vars []string
	for _, v := range e.Vars {
		if !strings.HasPrefix(v, "QUORATE_") {
			vars = append(vars, v)
		}
	}
	e.Vars = append(vars, "XDG_STATE_HOME="+e.WorkDir+"/.state")
	return nil
}

// exits implements "exits CODE COMMAND…": it runs a command and checks its exit code.
func exits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE COMMAND…")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	var exit *exec.ExitError
	if err := ts.Exec(args[1], args[2:]...); errors.As(err, &exit) {
		got = exit.ExitCode()
	} else if err != nil {
		ts.Fatalf("%v", err)
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
}

// stuckAfter is the timeout for starting or stopping a cluster.
const stuckAfter = 2 * time.Minute

// startCluster implements "cluster [FLAG…]": it runs `quorate dev` until the script ends, sets
// QUORATE_API, and checks for a clean exit.
func startCluster(ts *testscript.TestScript, _ bool, args []string) {
	self, err := os.Executable()
	ts.Check(err)
	cmd := exec.Command(self, append([]string{"dev"}, args...)...)
	cmd.Args[0] = "quorate" // testscript.Main dispatches on this name
	cmd.Dir = ts.Getenv("WORK")
	var log strings.Builder
	cmd.Stderr = &log
	out, err := cmd.StdoutPipe()
	ts.Check(err)
	ts.Check(cmd.Start())
	stuck := time.AfterFunc(stuckAfter, func() { _ = cmd.Process.Kill() })
	ts.Defer(func() {
		stuck.Reset(stuckAfter)
		_ = cmd.Process.Signal(syscall.SIGTERM)
		err := cmd.Wait()
		if stuck.Stop(); err != nil {
			ts.Fatalf("the cluster exited with %v:\n%s", err, &log)
		}
	})
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		if _, rest, ok := strings.Cut(lines.Text(), "QUORATE_API="); ok {
			stuck.Stop()
			url, _, _ := strings.Cut(rest, ";")
			ts.Setenv("QUORATE_API", url)
			return
		}
	}
	ts.Fatalf("the cluster did not become ready:\n%s", &log)
}

// field implements "field NAME VARIABLE": it sets the variable to the first JSON field with that
// name on standard output.
func field(ts *testscript.TestScript, _ bool, args []string) {
	_, rest, ok := strings.Cut(ts.ReadFile("stdout"), `"`+args[0]+`": `)
	if !ok {
		ts.Fatalf("no field %s", args[0])
	}
	value, _, _ := strings.Cut(rest, "\n")
	ts.Setenv(args[1], strings.Trim(value, `",`))
}

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Size of the shell workload.
const (
	shellJobs  = 1000
	shellSlots = "2"
)

// shellWorkload measures the overhead of programs that run a shell job for each line of their input.
var shellWorkload = Workload{
	Name:  "shell",
	About: "shell jobs that run `true`, two at a time, in a new directory; the CPU time includes all child processes",
	Quorate: Contender{
		Name: "quorate", Note: "quorate batch; each completion is fsynced before it counts, and jobs stop if the command is killed",
		Run: shellRunner(func(o Options, dir string) []string {
			return []string{o.Quorate, "batch", "--max", shellSlots, filepath.Join(dir, "batch"), "true"}
		}),
	},
	Peers: []Contender{
		{Name: "parallel", Note: "GNU parallel with --joblog, which it does not fsync; jobs run in /bin/sh", Missing: missingGNUParallel,
			Run: shellRunner(func(_ Options, dir string) []string {
				return []string{"parallel", "--plain", "-j", shellSlots, "--joblog", filepath.Join(dir, "joblog"), "true"}
			})},
		{Name: "xargs", Note: "the floor: xargs -P starts /bin/sh for each line, and records nothing",
			Run: shellRunner(func(Options, string) []string {
				return []string{"xargs", "-P", shellSlots, "-n", "1", "/bin/sh", "-c", "true", "sh"}
			})},
	},
}

// missingGNUParallel also rejects the unrelated program of that name in moreutils.
func missingGNUParallel() error {
	if out, _ := exec.Command("parallel", "--version").Output(); !bytes.HasPrefix(out, []byte("GNU parallel")) {
		return errors.New("GNU parallel is not in PATH")
	}
	return nil
}

// shellCommand returns the command line of a contender that keeps its files in dir.
type shellCommand func(o Options, dir string) []string

func shellRunner(command shellCommand) func(context.Context, Options) ([]Value, error) {
	return func(ctx context.Context, o Options) ([]Value, error) {
		one, _, err := runShellJobs(ctx, o, command, 1)
		if err != nil {
			return nil, err
		}
		wall, cpu, err := runShellJobs(ctx, o, command, shellJobs)
		if err != nil {
			return nil, err
		}
		many := strconv.Itoa(shellJobs) + " jobs"
		return []Value{
			{Metric: many + ", CPU time", Unit: "ms", Value: 1000 * cpu.Seconds(), Lower: true},
			{Metric: many + ", wall time", Unit: "ms", Value: 1000 * wall.Seconds(), Lower: true},
			{Metric: "1 job, wall time", Unit: "ms", Value: 1000 * one.Seconds(), Lower: true},
		}, nil
	}
}

// runShellJobs times one invocation. The CPU time includes the descendants that were waited for.
func runShellJobs(ctx context.Context, o Options, command shellCommand, jobs int) (wall, cpu time.Duration, err error) {
	dir, err := os.MkdirTemp("", "bench-shell-")
	if err != nil {
		return 0, 0, err
	}
	defer os.RemoveAll(dir)
	var lines, stderr strings.Builder
	for line := range jobs {
		fmt.Fprintln(&lines, line)
	}
	ctx, cancel := context.WithTimeout(ctx, driverTimeout)
	defer cancel()
	args := command(o, dir)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "PARALLEL_SHELL=/bin/sh", "PARALLEL_HOME="+dir)
	cmd.Stdin = strings.NewReader(lines.String())
	cmd.Stderr = &stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = stopWait
	began := time.Now()
	if err := cmd.Run(); err != nil { // each contender exits with 0 only if all jobs did
		return 0, 0, fmt.Errorf("%s: %w: %s", args[0], errors.Join(ctx.Err(), err), &stderr)
	}
	return time.Since(began), cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), nil
}

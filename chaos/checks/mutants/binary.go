package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// hangTimeout ends a test that hangs, which does not count as finding its mutant.
const hangTimeout = 15 * time.Minute

var (
	violationLine = regexp.MustCompile(`(?:VIOLATION|violations, the first:) (.*)`)
	failureLine   = regexp.MustCompile(`(?m)^(?:panic: | +\w+\.go:\d+: ).*`)
	// watchdogLine matches the panics of the timers that run in real time, which a slow machine can cause.
	watchdogLine = regexp.MustCompile(`(?m)^panic: (?:VIOLATION stall: |\S+ hangs: |test timed out )`)
)

// binary is the test binary of the chaos tests, with all mutants.
type binary struct {
	path string
	logs string // directory
}

// build compiles the module in the working directory, and leaves the binary beside the logs.
func build(ctx context.Context, mutants []mutant, logs string) (binary, error) {
	b := binary{filepath.Join(logs, "mutants.test"), logs}
	root, err := os.Getwd()
	if err != nil {
		return b, err
	}
	copies, err := os.MkdirTemp("", "mutants")
	if err != nil {
		return b, err
	}
	defer os.RemoveAll(copies)
	overlay, err := plant(ctx, root, copies, mutants)
	if err != nil {
		return b, err
	}
	compiler := exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-tags=integration", "-overlay", overlay, "-o", b.path, "./node/internal/nodetest")
	if out, err := compiler.CombinedOutput(); err != nil {
		return b, fmt.Errorf("building the mutants: %w\n%s", err, out)
	}
	return b, nil
}

// run runs a trial, and keeps its log if it fails. It stops a mutant at its first violation.
func (b binary) run(ctx context.Context, t trial) (outcome, error) {
	scratch, err := os.MkdirTemp("", "mutant") // a stopped test leaves its files
	if err != nil {
		return outcome{}, err
	}
	defer os.RemoveAll(scratch)
	running, stop := context.WithTimeout(ctx, hangTimeout)
	defer stop()
	test := exec.CommandContext(running, b.path, "-test.run", t.check.pattern, "-seed", fmt.Sprint(t.seed))
	test.Env = append(os.Environ(), "GOMAXPROCS=1", "TMPDIR="+scratch, switchVariable+"="+t.mutant, fmt.Sprint("QUORATE_TEST_SEED=", t.seed))
	pipe, err := test.StdoutPipe()
	if err != nil {
		return outcome{}, err
	}
	test.Stderr = test.Stdout
	if err := test.Start(); err != nil {
		return outcome{}, err
	}
	var log bytes.Buffer
	for lines := bufio.NewReader(pipe); err == nil; {
		var line []byte
		line, err = lines.ReadBytes('\n')
		log.Write(line)
		if t.mutant != "" && violationLine.Match(line) {
			stop()
		}
	}
	exit := test.Wait()
	got := outcome{trial: t, cpu: test.ProcessState.UserTime() + test.ProcessState.SystemTime()}
	if exit == nil || ctx.Err() != nil {
		return got, ctx.Err()
	}
	path := filepath.Join(b.logs, fmt.Sprintf("%s-%d.log", cmp.Or(t.mutant, "control"), t.seed))
	if err := os.WriteFile(path, log.Bytes(), 0o600); err != nil {
		return got, err
	}
	got.failure = failureIn(log.String())
	if got.failure == "" {
		return got, fmt.Errorf("%s ended without a verdict, see %s: %w", t.check.name, path, exit)
	}
	return got, nil
}

// failureIn returns the first violation in the log of a failed test, or else its last message. If a watchdog has ended the
// test, only an earlier violation counts.
func failureIn(log string) string {
	watchdog := watchdogLine.FindStringIndex(log)
	if watchdog != nil {
		log = log[:watchdog[0]]
	}
	if match := violationLine.FindStringSubmatch(log); match != nil {
		return match[1]
	}
	if messages := failureLine.FindAllString(log, -1); messages != nil && watchdog == nil {
		return strings.TrimSpace(messages[len(messages)-1])
	}
	return ""
}

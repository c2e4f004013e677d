package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"
)

// driverTimeout ends a run that hangs. It is in addition to the warm-up and the measured period.
const driverTimeout = 30 * time.Minute

// runDriver measures a system once with a TypeScript program, which prints its values as JSON.
func runDriver(ctx context.Context, o Options, driver, system string, args []string) ([]Value, error) {
	const check = "process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)"
	if exec.CommandContext(ctx, "node", "-e", check).Run() != nil {
		return nil, errors.Join(ctx.Err(), errors.New("the workload needs Node.js 26 or later in PATH"))
	}
	ctx, cancel := context.WithTimeout(ctx, o.WarmUp+o.Duration+driverTimeout)
	defer cancel()
	ms := func(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }
	cmd := exec.CommandContext(ctx, "node", append([]string{"--expose-gc", "--no-deprecation", driver, system,
		"--quorate", o.Quorate, "--warm-up-ms", ms(o.WarmUp), "--duration-ms", ms(o.Duration)}, args...)...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // it then stops its servers
	cmd.WaitDelay, cmd.Stderr = stopWait, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", driver, errors.Join(ctx.Err(), err))
	}
	out = bytes.TrimSpace(out)
	var values []Value // the last line; a library may have logged before it
	if err := json.Unmarshal(out[bytes.LastIndexByte(out, '\n')+1:], &values); err != nil {
		return nil, fmt.Errorf("output of %s: %w", driver, err)
	}
	return values, nil
}

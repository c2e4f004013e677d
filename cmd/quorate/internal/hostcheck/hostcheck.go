// Package hostcheck describes this host, drafts a blueprint for it, and runs a blueprint's checks on it.
//
// The checks are shell commands from a file that any submitter can upload. The caller must have the
// consent of the host's owner for exactly those commands.
package hostcheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
)

const (
	defaultSeconds = 60
	maxOutputBytes = 1 << 20 // kept from the end of each output stream
	maxDetailBytes = 160
	pipeWait       = time.Second // how long a check's children may keep its output open
)

// Timeout returns the time limit of a check.
func Timeout(c *api.BlueprintCheck) time.Duration {
	return time.Duration(cmp.Or(c.Seconds, defaultSeconds) * float64(time.Second))
}

// Run runs a check in the current directory. The command does not inherit the QUORATE_ variables,
// which may hold a token.
func Run(ctx context.Context, c *api.BlueprintCheck) api.BlueprintResult {
	ctx, cancel := context.WithTimeoutCause(ctx, Timeout(c), fmt.Errorf("timed out after %s", Timeout(c)))
	defer cancel()
	var stdout, stderr tail
	cmd := exec.CommandContext(ctx, "sh", "-c", c.Run)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "QUORATE_") })
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &stdout, &stderr, pipeWait
	began := time.Now()
	err := runInGroup(cmd)
	r := api.BlueprintResult{Name: c.Name, Seconds: time.Since(began).Round(time.Millisecond).Seconds()}
	switch {
	case ctx.Err() != nil:
		r.Detail = context.Cause(ctx).Error()
	case err != nil && !errors.Is(err, exec.ErrWaitDelay):
		r.Detail = strings.TrimSuffix(err.Error()+": "+stderr.lastLine(), ": ")
	case !strings.Contains(string(stdout), c.Expect):
		r.Detail = fmt.Sprintf("the output does not contain %.60q", c.Expect)
	case c.Metric == "":
		r.Passed = true
	default:
		if v, err := strconv.ParseFloat(stdout.lastLine(), 64); err == nil && v > 0 && !math.IsInf(v, 0) {
			r.Passed, r.Value, r.Detail = true, v, fmt.Sprintf("%s %g", c.Metric, v)
		} else {
			r.Detail = fmt.Sprintf("the last line of the output must be a positive number, not %.60q", stdout.lastLine())
		}
	}
	return r
}

// tail is a writer that keeps at least the last maxOutputBytes, and at most twice as many.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	if *t = append(*t, p...); len(*t) > 2*maxOutputBytes {
		*t = append((*t)[:0], (*t)[len(*t)-maxOutputBytes:]...)
	}
	return len(p), nil
}

func (t *tail) lastLine() string {
	s := strings.TrimSpace(string(*t))
	s = strings.TrimSpace(s[strings.LastIndexByte(s, '\n')+1:])
	return strings.ToValidUTF8(s[:min(len(s), maxDetailBytes)], "")
}

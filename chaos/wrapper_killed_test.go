//go:build e2e

package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"
)

// Settings for trials of the `quorate action run` wrapper.
const (
	wrappedTrials = 5
	wrappedKills  = 2                      // kills per action
	killWithin    = 250 * time.Millisecond // of its start: before, during or after the command
)

// wrapped kills the wrapper of a command with a side effect at a random time. Every fifth trial
// kills it during a command that outlasts its lease, which only the wrapper's death can then stop.
func (o *crashTest) wrapped(ctx context.Context, n int) {
	key := fmt.Sprintf("verify/action-run/%d", n)
	if n%wrappedTrials == 0 && runtime.GOOS == "linux" { // on other systems the command outlives the wrapper
		o.wrap(ctx, key, 1.5*crashLease, func() {
			for countLines(o.t, o.counter, key+" begun") == 0 && ctx.Err() == nil {
				time.Sleep(5 * time.Millisecond) // poll: another process writes the file
			}
		})
	} else {
		for range wrappedKills {
			after := rand.N(killWithin)
			o.wrap(ctx, key, rand.Float64()*killWithin.Seconds(), func() { time.Sleep(after) }) // kill at a random point
		}
	}
	o.end(ctx, "action-run", key, func() { o.wrap(ctx, key, 0, nil) })
}

// wrap runs the wrapper, and kills only that process once kill returns.
func (o *crashTest) wrap(ctx context.Context, key string, sleepSeconds float64, kill func()) {
	script := fmt.Sprintf("echo '%s begun' >> '%s'; sleep $NAP; echo '%[1]s' >> '%[2]s'", key, o.counter)
	cmd := exec.CommandContext(ctx, binary(o.t), "action", "run", "--api", strings.Join(o.cluster.URLs(), ","), "--agent", "agent-"+key, "--session", key,
		"--key", key, "--verb", "count:counter", "--verify", "check:counter", "--lease", fmt.Sprintf("%gs", crashLease), "--", "sh", "-c", script)
	cmd.Env = append(os.Environ(), fmt.Sprintf("NAP=%.3f", sleepSeconds)) // a different command line would be a different action
	if err := cmd.Start(); err != nil {
		o.t.Error(err)
		return
	}
	if kill != nil {
		kill()
		_ = cmd.Process.Kill() // it may have exited already
	}
	_ = cmd.Wait() // the task's state shows the outcome
}

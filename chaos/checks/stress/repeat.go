package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/chaos/testseed"
)

const (
	// A process runs a test for about batchTime, and at most maxBatch times. Smaller batches would spend their
	// time on starting processes, and larger ones would try few seeds.
	batchTime = time.Second
	maxBatch  = 5
	// maxLogs is the number of failures of one test whose logs are kept.
	maxLogs = 5
	// pipeWait is how long a test's leftover subprocesses may keep its output open.
	pipeWait = 5 * time.Second
)

// processorCounts are the values of GOMAXPROCS, which the processes of a test use in turn.
var processorCounts = []int{2, 1, 4}

// minProcessors lists the tests that wait for a race between threads, which one processor almost never produces.
var minProcessors = map[string]int{"./sched TestInjectedBugs": 2}

// result is the outcome of all runs of a test.
type result struct {
	test
	runs, failures int
	skipped        bool
	logs           []string
	replay         string // the command that repeats the first failure
}

// batch is one process, which runs a test several times.
type batch struct {
	test
	count, processors int
	seed              uint64
}

// repeat runs a test until it reaches the number of runs or the time limit.
func repeat(ctx context.Context, cfg config, t test) result {
	r := result{test: t}
	began := time.Now()
	for i := 0; r.runs < cfg.runs && time.Since(began) < cfg.duration; i++ {
		b := batch{test: t, count: 1, processors: processorCounts[i%len(processorCounts)], seed: 1 + rand.Uint64N(1<<40)}
		b.processors = max(b.processors, minProcessors[t.dir+" "+t.name])
		if r.runs > 0 {
			fitting := int(batchTime * time.Duration(r.runs) / time.Since(began))
			b.count = max(1, min(fitting, maxBatch, cfg.runs-r.runs))
		}
		log, err := b.run(ctx, cfg.timeout)
		if ctx.Err() != nil {
			break
		}
		if err == nil && r.runs == 0 && bytes.Contains(log, []byte("--- SKIP: "+t.name+" ")) {
			r.skipped = true
			break
		}
		r.runs += max(1, bytes.Count(log, []byte("=== RUN   "+t.name+"\n")))
		if err != nil {
			r.fail(cfg.logs, b, fmt.Appendf(nil, "%s\n\n%s%v\n", b.replay(), log, err))
		}
	}
	return r
}

// fail counts a failure and saves its log below the directory logs.
func (r *result) fail(logs string, b batch, log []byte) {
	r.failures++
	if r.failures == 1 {
		r.replay = b.replay()
	}
	if r.failures > maxLogs {
		return
	}
	name := filepath.Join(logs, b.dir, fmt.Sprintf("%s-%d.log", b.name, b.seed))
	if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, log, 0o644)); err != nil {
		name = fmt.Sprintf("not saved (%v):\n%s", err, log)
	}
	r.logs = append(r.logs, name)
}

// environment returns the variables that seed the tests, including the property tests of package rapid.
func (b batch) environment() []string {
	return []string{fmt.Sprint(testseed.Variable, "=", b.seed), fmt.Sprint("RAPID_SEED=", b.seed), "RAPID_NOFAILFILE=true"}
}

func (b batch) run(ctx context.Context, timeout time.Duration) (log []byte, err error) {
	cmd := exec.CommandContext(ctx, b.binary, "-test.v", "-test.failfast", "-test.paniconexit0", "-test.parallel=4",
		"-test.run=^"+b.name+"$", fmt.Sprint("-test.count=", b.count), fmt.Sprint("-test.cpu=", b.processors),
		fmt.Sprint("-test.timeout=", timeout))
	cmd.Dir = b.dir
	cmd.Env = append(cmd.Environ(), b.environment()...)
	cmd.WaitDelay = pipeWait
	return cmd.CombinedOutput()
}

// replay returns a shell command that repeats the batch. Goroutines may still run in another order.
func (b batch) replay() string {
	return fmt.Sprintf("%s go test %s %s -run '^%s$' -cpu %d -count %d", strings.Join(b.environment(), " "), allTiers, b.dir, b.name, b.processors, b.count)
}

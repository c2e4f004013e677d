package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"syscall"

	"github.com/quorate/quorate/cmd/quorate/internal/batch"
	"github.com/quorate/quorate/node/api"
)

type batchCmd struct {
	Dir     string `arg:"" help:"Directory for the batch's state. It must be absent, empty or a batch."`
	Script  string `arg:"" help:"Script for /bin/sh, in single quotes. The line is in $1."`
	Max     *int   `env:"-" placeholder:"N" help:"Number of concurrent jobs, at most 1024. Default: the number of CPUs."`
	Changed bool   `env:"-" help:"Accept another script or working directory, and keep the completed lines."`
}

func (*batchCmd) Help() string {
	return `It needs no cluster, and never contacts one. The directory remembers which lines have completed, so repeating the command after a failure, Ctrl-C or a reboot runs only the others. An interrupted job starts again, so it must be safe to repeat. Nothing expires: delete the directory to start again.

A line's text identifies its job, so identical lines run once, and the list may change between invocations. The list is read to its end first, by the rules of "submit --lines": UTF-8 or UTF-16, at most 32 MiB, and 64 KiB a line. Empty lines are skipped. If a line is a path in the batch's directory, nothing runs.

Jobs inherit your environment and working directory. They read /dev/null, and have no terminal and no time limit. Exit code 0 completes a job; any other code or a signal fails it, without a retry. When a job exits, the rest of its process group is killed.

Standard error shows a counter, each job's standard error when it ends, and each failure. At the end, standard output gets the exact output of every completed line in input order, including that of earlier invocations. The directory keeps these outputs, and needs 64 MiB of free space.

The first Ctrl-C or SIGTERM lets the running jobs finish, and the second stops them. The exit code is 0 if every line has completed, 2 if the command is refused, and otherwise 1.`
}

// Run runs the lines that have not completed, and prints the outputs of all that have.
func (c *batchCmd) Run(interrupted context.Context, con console) (err error) {
	if isTerminal(con.in) {
		return usageError{errors.New("standard input is a terminal; pipe the list of jobs into the command, as in `ls *.wav | quorate batch …`")}
	}
	// The context's values are dropped, because they may name a task of another cluster.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(interrupted, cancel)()
	cfg := batch.Config{Dir: c.Dir, Script: c.Script, Max: min(runtime.GOMAXPROCS(0), batch.MaxJobs), Changed: c.Changed,
		Stderr: con.err, Terminal: isTerminal(con.err)}
	if c.Max != nil {
		cfg.Max = *c.Max
	}
	b, err := batch.Open(ctx, cfg, con.in)
	if errors.As(err, new(batch.Refusal)) {
		return usageError{err}
	} else if err != nil {
		return err
	}
	defer func() { err = cmp.Or(b.Close(), err) }()

	abort, stopListening := secondSignal()
	counts, err := b.Run(ctx, abort)
	stopListening()
	if ctx.Err() != nil { // a further signal kills the process
		ctx = context.Background()
	}
	out := bufio.NewWriter(con.out)
	err = errors.Join(err, b.PrintOutputs(ctx, out), out.Flush())
	if counts.Repeats > 0 {
		say(con.err, "repeated lines that were skipped: %d\n", counts.Repeats)
	}
	say(con.err, "%v\n", counts)
	if err == nil && counts.Incomplete() > 0 {
		return api.Errorf(409, 5, "not_completed", api.RetryNo, "%d of %d lines did not complete", counts.Incomplete(), counts.Total).
			WithHint("repeat the command to run only those lines")
	}
	return err
}

// secondSignal returns a channel that is closed at the second SIGINT or SIGTERM before stop is called.
func secondSignal() (_ <-chan struct{}, stop func()) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	second := make(chan struct{})
	var listener sync.WaitGroup
	listener.Go(func() {
		<-signals
		if _, ok := <-signals; ok {
			close(second)
		}
	})
	return second, func() {
		signal.Stop(signals)
		close(signals)
		listener.Wait()
	}
}

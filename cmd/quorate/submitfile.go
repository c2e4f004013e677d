package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"slices"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/taskfile"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Batching limits for submit --file.
const (
	fileChunk    = 256      // tasks per request
	chunkBytes   = 8 << 20  // payload bytes per request, excluding the last task
	taskOverhead = 1 << 10  // estimated overhead per task
	aheadBytes   = 32 << 20 // bytes of a stream to read before the first request
	// streamPause is how long a stream may be idle before the buffered tasks are submitted. This
	// supports interactive and endless streams.
	streamPause = 500 * time.Millisecond
)

// fileDefaults returns the flag values as JSON, to use as defaults for each task. It returns nil if
// no such flag is set.
func (c *submitCmd) fileDefaults(in io.Reader) ([]byte, error) {
	switch {
	case c.Key != "":
		return nil, errors.New("--key cannot be combined with --file: give each line an idempotency_key")
	case c.File == "-" && c.Input == "-":
		return nil, errors.New("--file and --input cannot both be read from standard input")
	}
	spec, err := c.options(in)
	if err == nil && c.What != "" {
		spec.Action, spec.Target, err = api.SplitCapability(c.What)
	}
	if err != nil || reflect.ValueOf(spec).IsZero() {
		return nil, err
	}
	return json.Marshal(spec)
}

// file submits the tasks in a file or stream. A regular file is validated first, so nothing is submitted if
// it has a syntax error. A stream is submitted as it is read, so the tasks before an error may already be
// submitted. If the cluster rejects a task, the others are still submitted.
func (c *submitCmd) file(ctx context.Context, con console, cl *client.Client) error {
	defaults, err := c.fileDefaults(con.in)
	if err != nil {
		return usageError{err}
	}
	in, name, closeFile, err := openBatch(c.File, con.in)
	if err != nil {
		return usageError{err}
	}
	defer closeFile()
	b := batcher{con: con, cl: cl, json: c.JSON, wait: c.Wait, ahead: aheadBytes}
	if whole, ok := in.(*os.File); ok {
		if err := checkTasks(whole, defaults, &b); err != nil {
			return usageError{fmt.Errorf("%s %w; nothing was submitted", name, err)}
		}
	}
	return b.run(ctx, name, taskfile.NewReader(in, defaults))
}

// lines submits one task for each line of a text file.
func (c *submitCmd) lines(ctx context.Context, con console, cl *client.Client) error {
	if c.File != "" || c.Input != "" || c.Sites != nil {
		return usageError{errors.New("--lines makes each line the input of one task; omit --file, --input and --sites")}
	}
	template, err := c.spec(con.in)
	if err != nil {
		return usageError{err}
	}
	in, name, closeFile, err := openBatch(*c.Lines, con.in)
	if err != nil {
		return usageError{err}
	}
	defer closeFile()
	tasks, err := taskfile.ReadLines(in, template)
	if err != nil {
		return usageError{fmt.Errorf("%s %w; nothing was submitted", name, err)}
	}
	b := batcher{con: con, cl: cl, json: c.JSON, wait: c.Wait}
	return b.run(ctx, name, tasks)
}

// openBatch opens a file, or standard input for "-". It also returns the name to use in errors.
func openBatch(path string, stdin io.Reader) (in io.Reader, name string, closeFile func(), _ error) {
	if path == "-" {
		return stdin, "standard input", func() {}, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, "", nil, err
	}
	return f, path, func() { _ = f.Close() }, nil // it is only read
}

// taskSource returns each task of a batch with its line number, and then io.EOF.
type taskSource interface {
	Next() (api.TaskSpec, int, error)
}

// run submits the tasks of the named file, prints a summary, and waits for them if asked to.
func (b *batcher) run(ctx context.Context, name string, tasks taskSource) error {
	if err := b.submitAll(ctx, tasks); err != nil {
		if b.submitted() > 0 || b.unknownNote != "" {
			say(b.con.err, "%d tasks were submitted, all before line %d%s\n", b.submitted(), b.next, b.unknownNote)
		}
		if !isUsage(err) {
			return err
		}
		if b.submitted() > 0 {
			return usageError{fmt.Errorf("%s %w; fix the error and resume from that line", name, err)}
		}
		return usageError{fmt.Errorf("%s %w; nothing was submitted", name, err)}
	}
	if !b.json {
		say(b.con.out, "%d accepted, %d already submitted, %d rejected\n", b.accepted, b.replayed, b.rejected)
	}
	unfinished, err := b.waitForAll(ctx)
	if err != nil {
		return err
	}
	if b.rejected > 0 {
		return api.Errorf(422, 5, "some_refused", api.RetryNo, "%d of %d tasks were rejected", b.rejected, b.submitted()).
			WithHint("the other tasks were submitted; fix the lines listed above and resubmit only those")
	}
	if unfinished > 0 {
		return api.Errorf(409, 5, "not_completed", api.RetryNo, "%d of %d tasks did not complete", unfinished, b.accepted+b.replayed)
	}
	return nil
}

// checkTasks validates the tasks in a regular file and then seeks back to where it began. It skips pipes.
func checkTasks(f *os.File, defaults []byte, b *batcher) error {
	at, err := f.Seek(0, io.SeekCurrent)
	if fi, statErr := f.Stat(); err != nil || statErr != nil || !fi.Mode().IsRegular() {
		return nil
	}
	for r := taskfile.NewReader(f, defaults); err == nil; {
		_, _, err = r.Next()
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	b.ahead = 0
	_, err = f.Seek(at, io.SeekStart)
	return err
}

// batcher buffers tasks and submits them in batches.
type batcher struct {
	con                          console
	cl                           *client.Client
	json                         bool
	ahead                        int // bytes to buffer before the first request
	specs                        []api.TaskSpec
	lines                        []int  // source line of each spec
	bytes                        int    // estimated size of specs
	next                         int    // line of the first unsubmitted task
	unknownNote                  string // note about tasks whose submission has an unknown outcome
	accepted, replayed, rejected int
	wait                         bool
	awaited                      []awaitedTask // tasks to wait for, with --wait
	pauses                       []string      // that were printed
}

// submitted returns the number of tasks that the cluster has accepted or rejected.
func (b *batcher) submitted() int { return b.accepted + b.replayed + b.rejected }

// readTask is the result of reading one task.
type readTask struct {
	spec api.TaskSpec
	line int
	err  error
}

// submitAll submits the tasks from r. After a syntax error, it submits the tasks that are still buffered
// only if it has already submitted earlier ones.
func (b *batcher) submitAll(ctx context.Context, r taskSource) error {
	tasks, done := make(chan readTask, fileChunk), make(chan struct{})
	defer close(done)
	go func() { // exits at the end of input, or at the first read after submitAll returns
		for {
			var t readTask
			t.spec, t.line, t.err = r.Next()
			select {
			case tasks <- t:
			case <-done:
				return
			}
			if t.err != nil {
				return
			}
		}
	}()
	pause := time.NewTimer(streamPause)
	defer pause.Stop()
	for {
		select {
		case t := <-tasks:
			b.next = t.line
			switch {
			case errors.Is(t.err, io.EOF):
				return b.flush(ctx)
			case t.err != nil && b.submitted() == 0:
				return usageError{t.err}
			case t.err != nil:
				if err := b.flush(ctx); err != nil {
					return err
				}
				b.next = t.line
				return usageError{t.err}
			}
			b.specs, b.lines, b.bytes = append(b.specs, t.spec), append(b.lines, t.line), b.bytes+len(t.spec.Input)+len(t.spec.Context)+taskOverhead
			if b.bytes >= b.ahead && (len(b.specs) >= fileChunk || b.bytes >= chunkBytes) {
				if err := b.flush(ctx); err != nil {
					return err
				}
			}
			pause.Reset(streamPause)
		case <-pause.C:
			if err := b.flush(ctx); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

type awaitedTask struct {
	id   string
	line int
}

// waitForAll waits for each submitted task in file order and returns the number that did not
// complete.
func (b *batcher) waitForAll(ctx context.Context) (incomplete int, err error) {
	ahead := readAhead{client: b.cl}
	for _, g := range b.awaited {
		ahead.ids = append(ahead.ids, g.id)
	}
	for i, g := range b.awaited {
		if ahead.skip(g.id) {
			continue
		}
		done := explainTaskWait(ctx, b.cl, g.id)
		t, err := ahead.read(ctx, g.id)
		done()
		if err != nil {
			return incomplete, err
		}
		if t.State != "completed" {
			incomplete++
			say(b.con.err, "line %d: task %s ended %s: %s\n", g.line, t.TaskID, t.State, t.LastError)
		}
		if !b.json {
			ahead.after(ctx, i, &t)
		} else if err := json.NewEncoder(b.con.out).Encode(t); err != nil {
			return incomplete, err
		}
	}
	if b.wait && !b.json {
		say(b.con.out, "%d completed, %d did not complete\n", len(b.awaited)-incomplete, incomplete)
	}
	return incomplete, nil
}

// flush submits the buffered tasks.
func (b *batcher) flush(ctx context.Context) error {
	for len(b.specs) > 0 {
		n, size := 0, 0
		for n < min(len(b.specs), fileChunk) && size < chunkBytes {
			size += len(b.specs[n].Input) + len(b.specs[n].Context) + taskOverhead
			n++
		}
		b.next = b.lines[0]
		advice := adviceForBatch(b.specs[:n]) // before SubmitBatch generates the missing keys
		vs, err := b.cl.SubmitBatch(ctx, b.specs[:n])
		if err == nil {
			err = undecided(vs)
		}
		if err != nil {
			if e, ok := errors.AsType[*api.Error](err); !ok || e.Retry == api.RetrySameKey {
				b.unknownNote = fmt.Sprintf("; the next %d may also have been submitted; %s", n, advice)
			}
			return err
		}
		if err := b.recordVerdicts(vs); err != nil {
			return err
		}
		b.specs, b.lines, b.ahead = b.specs[n:], b.lines[n:], 0
	}
	b.specs, b.lines, b.bytes = nil, nil, 0
	return nil
}

// undecided returns an error if every task in a batch failed with a retryable error. The caller should then
// stop, because later batches would fail the same way.
func undecided(vs []api.SubmitVerdict) error {
	var why error
	for _, v := range vs {
		if v.Error == nil || v.Error.Retry == api.RetryNo {
			return nil
		}
		if why == nil || v.Error.Retry == api.RetrySameKey {
			why = v.Error
		}
	}
	return why
}

// recordVerdicts counts and prints verdicts.
func (b *batcher) recordVerdicts(vs []api.SubmitVerdict) error {
	for i, v := range vs {
		switch {
		case v.Error != nil:
			b.rejected++
			say(b.con.err, "line %d: %v\n", b.lines[i], v.Error)
		case v.Replayed:
			b.replayed++
		default:
			b.accepted++
		}
		if v.Paused != "" && !slices.Contains(b.pauses, v.Paused) {
			b.pauses = append(b.pauses, v.Paused)
			warnOfPause(b.con, v.Paused)
		}
		waits := b.wait && v.Error == nil
		if waits {
			b.awaited = append(b.awaited, awaitedTask{v.TaskID, b.lines[i]})
		}
		if b.json && !waits { // with --wait, the final state is printed instead
			if err := json.NewEncoder(b.con.out).Encode(v); err != nil {
				return err
			}
		}
	}
	return nil
}

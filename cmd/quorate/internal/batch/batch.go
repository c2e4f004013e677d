package batch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
)

const (
	// MaxJobs limits Config.Max.
	MaxJobs = 1024
	// diskReserveBytes is the free space below which the node accepts no further job.
	diskReserveBytes = 64 << 20
	// caller is the name of the worker, and of the submitter in the audit log.
	caller = "batch"
)

// Config describes one invocation.
type Config struct {
	Dir      string
	Script   string
	Max      int       // concurrent jobs
	Changed  bool      // accept another script or working directory
	Stderr   io.Writer // receives progress, failures and the jobs' standard error
	Terminal bool      // Stderr is a terminal
}

// Refusal is an error in the command, its list or its directory. No job has run.
type Refusal struct{ error }

// Batch is an open, locked directory with the list of one invocation.
type Batch struct {
	cfg  Config
	list *list
	dir  *os.File // holds the lock
	node *node.Node

	fatal error // the node's failure, if Run has received it
}

// Open reads the list from in, and finds the lines that have completed.
func Open(ctx context.Context, cfg Config, in io.Reader) (*Batch, error) {
	b := &Batch{cfg: cfg}
	if err := b.prepare(ctx, in); ctx.Err() != nil && err != nil {
		return nil, ctx.Err()
	} else if err != nil {
		return nil, Refusal{fmt.Errorf("%w; nothing was run", err)}
	}
	var err error
	b.node, err = node.Open(node.Config{DataDir: filepath.Join(cfg.Dir, nodeDir), NodeID: caller, NoListen: true, Shards: 1,
		DiskReserveBytes: diskReserveBytes, SampleLeases: -1, AuditLevel: "log", Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, errors.Join(err, b.dir.Close())
	}
	if err := b.recover(ctx); err != nil {
		return nil, cmp.Or(b.Close(), err)
	}
	return b, nil
}

// prepare checks the command and its list, and only then touches the directory.
func (b *Batch) prepare(ctx context.Context, in io.Reader) error {
	if err := checkPlatform(); err != nil {
		return err
	}
	switch {
	case b.cfg.Max < 1 || b.cfg.Max > MaxJobs:
		return fmt.Errorf("--max %d is out of range; use 1 to %d", b.cfg.Max, MaxJobs)
	case b.cfg.Dir == "":
		return errors.New("the directory's name is empty; name a new directory for the batch's state")
	case strings.TrimSpace(b.cfg.Script) == "":
		return errors.New(`the script is empty; pass one in single quotes, such as 'gzip -k "$1"'`)
	}
	workdir, err := filepath.Abs(".")
	if err == nil {
		workdir, err = filepath.EvalSymlinks(workdir)
	}
	if err != nil {
		return err
	}
	if b.list, err = readList(in); err != nil {
		return err
	}
	if ctx.Err() != nil { // Ctrl-C has also stopped the list's producer, so the last line may be cut
		return ctx.Err()
	}
	if err := b.list.checkOutside(b.cfg.Dir, workdir); err != nil {
		return err
	}
	b.dir, err = openDir(b.cfg, workdir)
	return err
}

// recover marks the completed jobs, and cancels the tasks that an earlier invocation has left unfinished.
func (b *Batch) recover(ctx context.Context) error {
	if err := b.node.AwaitReady(ctx); err != nil {
		return err
	}
	var unfinished []string
	for filter := (api.TaskFilter{Limit: api.MaxPage}); ; {
		page, err := b.node.Tasks(ctx, filter)
		if err != nil {
			return err
		}
		for _, t := range page.Tasks {
			if t.CompletedAt == nil {
				unfinished = append(unfinished, t.TaskID)
			} else if j := b.list.find(t.Input); j != nil {
				j.record(&t)
			}
		}
		if page.NextCursor == "" {
			return b.cancelAll(ctx, unfinished)
		}
		filter.Cursor = page.NextCursor
	}
}

// record notes a finished task of the job, and reports whether it has completed.
func (j *job) record(t *api.Task) bool {
	if t.State != "completed" {
		return false
	}
	j.completed = t.TaskID
	j.hasOutput = len(t.Result) > 0
	return true
}

// cancelAll cancels the tasks concurrently, so that they share their writes to the disk.
func (b *Batch) cancelAll(ctx context.Context, ids []string) error {
	errs := make([]error, len(ids))
	var calls sync.WaitGroup
	for i, id := range ids {
		calls.Go(func() {
			if _, err := b.node.Cancel(ctx, id, caller, "the batch was interrupted"); err != nil {
				errs[i] = b.unlessFinished(ctx, id, err)
			}
		})
	}
	calls.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// unlessFinished returns err if the task is unfinished. At its start, the node fails the tasks of a dead worker.
func (b *Batch) unlessFinished(ctx context.Context, id string, err error) error {
	if t, readErr := b.node.Task(ctx, id, 0); readErr == nil && t.CompletedAt != nil {
		return nil
	}
	return err
}

// Close stops the node and unlocks the directory. If the node has failed, it returns that cause of the other errors.
func (b *Batch) Close() error {
	err := errors.Join(b.node.Close(), b.dir.Close())
	select {
	case b.fatal = <-b.node.Fatal():
	default:
	}
	if b.fatal != nil {
		return fmt.Errorf("cannot record jobs in %s: %w; fix that, and repeat the command", b.cfg.Dir, b.fatal)
	}
	return err
}

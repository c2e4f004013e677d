package batch

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// maxInlineBytes is the largest output that is stored in its task's result. A larger one gets a file.
const maxInlineBytes = 16 << 10

// result is the result of a task whose job has printed something.
type result struct {
	Stdout    []byte `json:"stdout,omitempty"`
	FileBytes int64  `json:"file_bytes,omitempty"` // the size of the output's file
}

// spool is a writer that keeps up to maxInlineBytes in memory, and moves to a file when it gets more.
// It keeps an error for later, because the job would block on its pipe.
type spool struct {
	path   string
	inline []byte
	file   *os.File
	size   int64
	err    error
}

// Write implements io.Writer.
func (s *spool) Write(p []byte) (int, error) {
	s.size += int64(len(p))
	if s.size <= maxInlineBytes {
		s.inline = append(s.inline, p...)
		return len(p), nil
	}
	s.moveToFile()
	if s.err == nil {
		_, s.err = s.file.Write(p)
	}
	return len(p), nil
}

func (s *spool) moveToFile() {
	if s.file != nil || s.err != nil {
		return
	}
	s.file, s.err = os.OpenFile(s.path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if s.err == nil {
		_, s.err = s.file.Write(s.inline)
	}
}

// commit makes the file durable, if there is one, and returns the task's result. An empty output has no result.
func (s *spool) commit() (json.RawMessage, error) {
	switch {
	case s.err != nil || s.size == 0:
		return nil, s.err
	case s.file == nil:
		return json.Marshal(result{Stdout: s.inline})
	}
	if err := errors.Join(s.file.Sync(), syncDir(filepath.Dir(s.path))); err != nil {
		return nil, err
	}
	return json.Marshal(result{FileBytes: s.size})
}

// content returns what was written.
func (s *spool) content() io.Reader {
	if s.file == nil {
		return bytes.NewReader(s.inline)
	}
	return io.NewSectionReader(s.file, 0, s.size)
}

func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close() // commit has synced the content that matters
	}
}

// remove deletes the file, also one of an earlier run.
func (s *spool) remove() {
	s.close()
	_ = os.Remove(s.path) // most jobs have none
}

// outputPath returns the file for one of a job's streams.
func (b *Batch) outputPath(j *job, stream string) string {
	return filepath.Join(b.cfg.Dir, outputDir, fmt.Sprintf("%x.%s", sha256.Sum256([]byte(j.line)), stream))
}

// PrintOutputs writes the exact standard output of every completed line, in input order.
func (b *Batch) PrintOutputs(ctx context.Context, w io.Writer) error {
	var missing []*job
	for _, j := range b.list.jobs {
		if !j.hasOutput {
			continue
		}
		if err := b.printOutput(ctx, w, j); errors.Is(err, fs.ErrNotExist) {
			missing = append(missing, j)
		} else if err != nil {
			return fmt.Errorf("cannot print the output of line %d (%q): %w", j.number, j.line, err)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("outputs that are missing from %s: %d, first that of line %d (%q); restore the files, or run those lines in a new batch",
			filepath.Join(b.cfg.Dir, outputDir), len(missing), missing[0].number, missing[0].line)
	}
	return nil
}

func (b *Batch) printOutput(ctx context.Context, w io.Writer, j *job) error {
	t, err := b.node.Task(ctx, j.completed, 0)
	if err != nil {
		return err
	}
	var r result
	if err := json.Unmarshal(t.Result, &r); err != nil {
		return err
	}
	if r.FileBytes == 0 {
		_, err := w.Write(r.Stdout)
		return err
	}
	f, err := os.Open(b.outputPath(j, "stdout"))
	if err != nil {
		return err
	}
	defer f.Close()
	n, err := io.Copy(w, f)
	if err == nil && n != r.FileBytes {
		return fmt.Errorf("%s has %d bytes, but the job printed %d; restore the file, or delete %s to start again", f.Name(), n, r.FileBytes, b.cfg.Dir)
	}
	return err
}

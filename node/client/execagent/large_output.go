package execagent

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Limits of the standard output that one attempt stores as files. A failed attempt leaves room for later ones.
const (
	maxStoredBytes        = 1 << 30
	maxStoredFailureBytes = api.MaxFileBytes
)

// maxStoredResults limits the successful attempts of a task that store their output. A new file counts as progress and
// resets the task's count of failures, so a result that a quality gate rejects would otherwise be retried forever.
const maxStoredResults = 4

// maxUploadRefusals limits the retries of an upload that a quota or a proxy refuses. The lease is renewed meanwhile,
// so nothing else would end them.
const maxUploadRefusals = 10

// The name of a file with a command's output is a prefix, the attempt's epoch, a hyphen and the part's number.
// In a fork, the task's ID may precede that number.
const (
	OutputPrefix       = "stdout-"
	FailedOutputPrefix = "failed-stdout-"
)

// LargeOutput is the result of a command whose standard output exceeds [MaxResultBytes].
type LargeOutput struct {
	TooLarge    bool     `json:"result_too_large"` // always true
	Bytes       int64    `json:"stdout_bytes"`
	LimitBytes  int64    `json:"limit_bytes"`
	Files       []string `json:"files,omitempty"`        // the task's files that hold the output, in order
	StoredBytes int64    `json:"stored_bytes,omitempty"` // less than Bytes if the files lack the end
}

// spill is a writer that fills a head, and moves to a temporary file when the output outgrows it. It never fails,
// because the command would block on its pipe.
type spill struct {
	head  *head
	limit int64 // of the file
	file  *os.File
	size  int64
	err   error // the first error of the file
}

// Write implements io.Writer.
func (s *spill) Write(p []byte) (int, error) {
	if !s.head.over && s.head.buf.Len()+len(p) > s.head.limit {
		s.file, s.err = os.CreateTemp("", "quorate-stdout-")
		if s.err == nil {
			s.err = os.Remove(s.file.Name()) // so that a crash leaves nothing
		}
		s.append(s.head.buf.Bytes())
	}
	s.append(p)
	return s.head.Write(p)
}

func (s *spill) append(p []byte) {
	if s.file == nil || s.err != nil {
		return
	}
	var n int
	n, s.err = s.file.Write(p[:min(int64(len(p)), s.limit-s.size)])
	s.size += int64(n)
}

// content returns as much of the output as was kept.
func (s *spill) content() (io.ReaderAt, int64) {
	if kept := int64(s.head.buf.Len()); s.size <= kept {
		return bytes.NewReader(s.head.buf.Bytes()), kept
	}
	return s.file, s.size
}

func (s *spill) close() {
	if s.file != nil {
		_ = s.file.Close() // its content is no longer needed
	}
}

// settleLargeOutput stores an oversized output, and returns the settlement that refers to it. If none of the output
// can be stored, a command that succeeded keeps its failure s, unless it has performed an effect.
func (a *Agent) settleLargeOutput(ctx context.Context, t *api.Lease, s api.Settlement, stdout *spill, succeeded bool) api.Settlement {
	if !succeeded && !s.NoRetry && t.Attempt > 1 { // a new file would reset the count of failures
		return s
	}
	out := LargeOutput{TooLarge: true, Bytes: stdout.head.bytes, LimitBytes: MaxResultBytes}
	err := a.storeOutput(ctx, t, stdout, succeeded, &out)
	if err != nil {
		a.cfg.Logger.Warn("cannot store all of the command's output", "layer", "L1", "task", t.TaskID, "error", err)
	}
	effect := a.effect || api.ExactlyOnce(t.Guarantee)
	switch {
	case succeeded && (effect || len(out.Files) > 0):
		s = api.Settlement{Verdict: api.VerdictComplete}
	case succeeded && err != nil:
		s.Error += fmt.Sprintf("; storing it as a file failed: %v", err)
	}
	if s.Verdict == api.VerdictComplete || len(out.Files) > 0 {
		s.Result, _ = json.Marshal(out) // numbers and strings always marshal
	}
	return s
}

// storeBinaryOutput stores an output that is not UTF-8, because the result has U+FFFD in place of its invalid bytes.
// The result is valid without the file, so it waits no longer than uploadTimeout. It reports whether it stored a file.
func (a *Agent) storeBinaryOutput(ctx context.Context, t *api.Lease, stdout *spill) bool {
	if a.effect || utf8.Valid(stdout.head.buf.Bytes()) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, uploadTimeout)
	defer cancel()
	err := a.storeOutput(ctx, t, stdout, true, &LargeOutput{})
	if err != nil {
		a.cfg.Logger.Warn("cannot store the command's output, which is not UTF-8", "layer", "L1", "task", t.TaskID, "error", err)
	}
	return err == nil
}

// isUploadRefusal reports whether a quota or a proxy has refused an upload.
func isUploadRefusal(e *api.Error) bool {
	return e.Code == "quota_exceeded" || e.Code == "unexpected_answer"
}

// outputName returns the name of a file with a command's output. A fork inherits the files of a task that may have had
// the same epoch, so its names can include its ID.
func outputName(prefix string, t *api.Lease, part int, withID bool) string {
	if withID {
		return fmt.Sprintf("%s%d-%s-%d", prefix, t.Epoch, t.TaskID, part)
	}
	return fmt.Sprintf("%s%d-%d", prefix, t.Epoch, part)
}

// putFile uploads one file. It outlasts an outage of the cluster for as long as the lease does.
func (a *Agent) putFile(ctx context.Context, t *api.Lease, name string, content io.Reader) (api.File, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	refusals := 0
	observed := client.WithRetryObserver(ctx, func(err error) {
		if e, ok := errors.AsType[*api.Error](err); ok && isUploadRefusal(e) {
			refusals++
		}
		if refusals == maxUploadRefusals {
			cancel(err)
		}
	})
	f, err := a.cfg.Client.PutFile(observed, t.TaskID, name, api.FileUpload{AgentID: a.cfg.Manifest.AgentID, Epoch: t.Epoch}, content)
	if err != nil && ctx.Err() != nil {
		return f, context.Cause(ctx)
	}
	return f, err
}

// putPart uploads one part of a large output, and returns the name of its file.
func (a *Agent) putPart(ctx context.Context, t *api.Lease, prefix string, number int, part *io.SectionReader) (string, error) {
	sum := sha256.New()
	if _, err := io.Copy(sum, io.NewSectionReader(part, 0, part.Size())); err != nil {
		return "", err
	}
	name := outputName(prefix, t, number, false)
	f, err := a.putFile(ctx, t, name, io.NewSectionReader(part, 0, part.Size()))
	if err == nil && f.SHA256 != hex.EncodeToString(sum.Sum(nil)) { // a fork has inherited that name
		name = outputName(prefix, t, number, true)
		_, err = a.putFile(ctx, t, name, part)
	}
	return name, err
}

// checkStoredResults enforces maxStoredResults.
func (a *Agent) checkStoredResults(ctx context.Context, t *api.Lease) error {
	if t.Attempt <= maxStoredResults {
		return nil
	}
	steps, err := a.cfg.Client.AllSteps(ctx, t.TaskID)
	stored := 0
	for _, s := range steps {
		if s.Kind == api.StepFile && strings.HasPrefix(s.Name, OutputPrefix) && strings.HasSuffix(s.Name, "-1") {
			stored++
		}
	}
	if stored >= maxStoredResults {
		return fmt.Errorf("%d earlier attempts have stored an output that was not accepted", stored)
	}
	return err
}

// storeOutput uploads the output, and records the files in out. A file is written once, so its name has the epoch.
func (a *Agent) storeOutput(ctx context.Context, t *api.Lease, stdout *spill, succeeded bool, out *LargeOutput) error {
	if a.cfg.LastLine { // the line is meant as a value
		return nil
	}
	content, size := stdout.content()
	prefix := OutputPrefix
	if !succeeded {
		prefix = FailedOutputPrefix
		size = min(size, maxStoredFailureBytes)
	} else if err := a.checkStoredResults(ctx, t); err != nil {
		return err
	}
	for out.StoredBytes < size {
		part := io.NewSectionReader(content, out.StoredBytes, min(size-out.StoredBytes, api.MaxFileBytes))
		name, err := a.putPart(ctx, t, prefix, len(out.Files)+1, part)
		if err != nil {
			return err
		}
		out.Files = append(out.Files, name)
		out.StoredBytes += part.Size()
	}
	return stdout.err
}

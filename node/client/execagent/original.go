package execagent

// A result is trimmed, decoded and compacted, so it may not reproduce the command's output. The original is then
// stored as a file of the task, which quorate task output prefers to the result.
//
// The file must not change the task's outcome:
//   - It is a step, and a step resets the count of failures. An attempt that may be retried therefore stores none.
//   - The settlement is saved before the upload, and is reported even if the upload fails.
//
// A finished task accepts no file. The original is therefore saved too, and an agent that restarts uploads it before it
// reports the saved settlement.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

// maxOriginalWait is how long a settlement waits for the upload of the original, for example while a node restarts.
const maxOriginalWait = time.Hour

// htmlUnescaper reverses the escapes that a node adds to JSON. Its first pair skips an escaped backslash.
var htmlUnescaper = strings.NewReplacer(`\\`, `\\`, `\u003c`, "<", `\u003e`, ">", `\u0026`, "&", `\u2028`, "\u2028", `\u2029`, "\u2029")

// FormatResult returns a result as output: a string's text or compact JSON, and a newline. It returns "" if there is no
// result. If a command has printed exactly that, its output is not stored as a file.
func FormatResult(result json.RawMessage) string {
	var compact bytes.Buffer
	if json.Compact(&compact, result) != nil {
		return ""
	}
	line := htmlUnescaper.Replace(compact.String())
	_ = json.Unmarshal(result, &line) // only a string replaces it
	return line + "\n"
}

// needsOriginal reports whether an attempt's output is to be stored beside its result.
func (a *Agent) needsOriginal(t *api.Lease, s *api.Settlement, output []byte) bool {
	completed := s.Verdict == api.VerdictComplete
	failedForGood := s.Verdict == api.VerdictFail && s.NoRetry
	switch {
	case a.effect, a.cfg.LastLine, !completed && !failedForGood:
		return false
	case len(s.Result) > 0 && text.JSON(s.Result) != nil: // the node rejects the result
		return false
	case api.ExactlyOnce(t.Guarantee): // an effect is reported at once, unless its result has lost bytes to U+FFFD
		return completed && !utf8.Valid(output)
	}
	return mayHaveLoneSurrogate(output) || FormatResult(s.Result) != string(output)
}

// mayHaveLoneSurrogate reports whether the node might replace an escape in a result.
func mayHaveLoneSurrogate(output []byte) bool {
	return bytes.Contains(output, []byte(`\ud`)) || bytes.Contains(output, []byte(`\uD`))
}

// storeOriginal stores an output of at most MaxResultBytes that its result does not reproduce.
func (a *Agent) storeOriginal(ctx context.Context, t *api.Lease, s api.Settlement, stdout *spill) {
	if stdout.head.over || !a.needsOriginal(t, &s, stdout.head.buf.Bytes()) {
		return
	}
	o := original{TaskID: t.TaskID, Epoch: t.Epoch, Attempt: t.Attempt, Completed: s.Verdict == api.VerdictComplete, Output: stdout.head.buf.Bytes()}
	if margins, ok := marginsOf(o.Output, s.Result); ok && o.Completed {
		o.Output = margins
		o.IsMargins = true
	}
	if a.spool != nil {
		s.TaskID = t.TaskID
		s.Epoch = t.Epoch
		a.spool.saveOriginal(o)
		_ = a.spool.Save(client.SavedSettlement{Settlement: s, ExactlyOnce: api.ExactlyOnce(t.Guarantee)}) // the client saves it again, and logs an error
	}
	a.sendOriginal(ctx, o)
}

// original is an attempt's output that has yet to be uploaded.
type original struct {
	TaskID    string
	Epoch     uint64
	Attempt   int
	Completed bool
	IsMargins bool // Output is in the format of [MarginsPrefix]
	Output    []byte
}

// sendSavedOriginals uploads the originals of an earlier run. It returns when the cluster has answered, or ctx is done.
func (a *Agent) sendSavedOriginals(ctx context.Context) {
	for o := range a.spool.originals() {
		if ctx.Err() != nil {
			return
		}
		a.sendOriginal(ctx, o)
	}
}

// sendOriginal ignores the end of ctx, which is that of the lease, because a cluster extends its leases after an outage.
func (a *Agent) sendOriginal(ctx context.Context, o original) {
	ctx, cancel := a.originalContext(context.WithoutCancel(ctx))
	defer cancel()
	if err := a.uploadOriginal(ctx, o); err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		a.cfg.Logger.Warn("cannot store the command's exact output, so `quorate task output` may print its result", "layer", "L1", "task", o.TaskID, "error", err)
	}
}

func (a *Agent) uploadOriginal(ctx context.Context, o original) error {
	t := &api.Lease{TaskID: o.TaskID, Epoch: o.Epoch, Attempt: o.Attempt}
	task, err := a.cfg.Client.Task(ctx, t.TaskID, 0)
	if err != nil && transient(err) {
		return err
	}
	if task.Role == "verify" || task.Role == "check" { // a step changes how the ledger treats their answers
		return nil
	}
	prefix := FailedOutputPrefix
	switch {
	case o.IsMargins:
		prefix = MarginsPrefix
	case o.Completed:
		prefix = OutputPrefix
	}
	if o.Completed && len(task.Gate) == 0 { // a step does not reset the failures of a task with a gate
		if err := a.checkStoredResults(ctx, t); err != nil {
			return err
		}
	}
	name := outputName(prefix, t, 1, task.ForkedFrom != "")
	upload := api.FileUpload{AgentID: a.cfg.Manifest.AgentID, Epoch: t.Epoch}
	_, err = a.cfg.Client.PutFile(ctx, t.TaskID, name, upload, bytes.NewReader(o.Output))
	return err
}

// originalContext returns a context that outlasts a short outage. It ends at the first refusal, because a quota would
// otherwise delay every task, and uploadTimeout after the agent has begun to stop.
func (a *Agent) originalContext(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, refuse := context.WithCancelCause(ctx)
	ctx, cancel := context.WithTimeout(ctx, maxOriginalWait)
	a.uploads.Go(func() {
		select {
		case <-a.draining:
		case <-ctx.Done():
		}
		select {
		case <-time.After(uploadTimeout):
		case <-ctx.Done():
		}
		refuse(errors.New("the agent is stopping"))
	})
	return client.WithRetryObserver(ctx, func(err error) {
		e, ok := errors.AsType[*api.Error](err)
		if ok && (isUploadRefusal(e) || e.Status < http.StatusInternalServerError || e.Status == http.StatusInsufficientStorage) {
			refuse(err)
		}
	}), cancel
}

package hook

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/node/api"
)

const (
	// transcriptTail is how much of the end of a transcript is searched for a command's exit status.
	transcriptTail = 16 << 20
	// transcriptDelay is how long Codex may take to write the exit status after it has called the hook.
	transcriptDelay = time.Second
)

func lineDigest(line string) string {
	sum := sha256.Sum256([]byte(line))
	return hex.EncodeToString(sum[:])
}

// observe records what an event shows about the session's running commands, and reports their outcomes. It
// returns a note for the model if an outcome is unknown.
func (g *effectGate) observe(ctx context.Context) (note string, err error) {
	e := &g.event
	switch e.Kind {
	case coding.AfterCommand, coding.AfterEdit:
		var matched bool
		if note, matched = g.finished(ctx); !matched {
			return "", nil
		}
	case coding.Prompt, coding.Stop, coding.Limit:
		if e.Kind == coding.Prompt {
			g.reopenRejected()
		}
		// Codex's commands and the calls of subagents can outlast a turn.
		g.abandon(func(a *effectAttempt) bool { return e.Agent != coding.Codex && a.Subagent == "" }, "the turn ended without a result of the command")
	case coding.SubagentStop:
		g.abandon(func(a *effectAttempt) bool { return a.Subagent != "" && a.Subagent == e.Subagent }, "the subagent stopped without a result of the command")
	case coding.Start, coding.End:
		g.abandon(func(*effectAttempt) bool { return e.Source != "compact" }, "the session ended without a result of the command")
	default:
		return "", nil
	}
	return note, g.flush(ctx)
}

// finished records the outcome of the attempts that belong to an after-tool event.
func (g *effectGate) finished(ctx context.Context) (note string, matched bool) {
	e := &g.event
	var notes []string
	outcome, line := e.Outcome, lineDigest(e.Command)
	for _, a := range g.store.attempts(g.agent + ".") {
		if a.Rejected > 0 || a.Report != nil && !a.Overdue || a.Call != e.Call || e.Call == "" && (a.Line != line || a.Dir != e.CommandDir) {
			continue
		}
		if !matched && e.Agent == coding.Codex && e.Call != "" && outcome == coding.Unreported {
			outcome = awaitTranscript(ctx, e.Transcript, e.Call)
		}
		matched = true
		if outcome == coding.Running && e.Agent == coding.Codex {
			continue // another event follows when the command exits
		}
		a.Report, a.Overdue = a.settlement(outcome), false
		if a.Line != line { // another hook or the user changed the command
			a.Report = unknownOutcome("the agent ran a different command line")
		} else if outcome == coding.Unreported { // the transcript may still get the status
			a.Overdue = a.Call != ""
		}
		g.store.save(a)
		if a.Report.Verdict == api.VerdictUnknown && a.TaskID != "" {
			notes = append(notes, fmt.Sprintf("Quorate recorded the outcome of this command as unknown (task %s): %s. %s", a.TaskID, a.Report.Error, resolveAdvice(a.TaskID)))
		}
	}
	return strings.Join(notes, "\n"), matched
}

// settlement converts what was observed. Nothing shows that an effect did not happen: a deployment that
// fails may have been partly applied.
func (a *effectAttempt) settlement(outcome coding.Outcome) *api.Settlement {
	switch {
	case outcome == coding.Failed:
		return unknownOutcome("the command failed, timed out or was interrupted")
	case outcome == coding.Running:
		return unknownOutcome("the command continues in the background")
	case outcome != coding.Succeeded:
		return unknownOutcome("the agent reported no exit status")
	case !a.Provable:
		return unknownOutcome("the command line hides the exit status of the effect")
	}
	return &api.Settlement{Verdict: api.VerdictComplete, Result: []byte(`{"exit_status":0}`)}
}

func unknownOutcome(reason string) *api.Settlement {
	return &api.Settlement{Verdict: api.VerdictUnknown, Error: reason}
}

// abandon stops waiting for the after-tool events of the session's selected attempts, and of those whose
// result is in the transcript.
func (g *effectGate) abandon(selected func(*effectAttempt) bool, reason string) {
	for _, a := range g.store.attempts(g.agent + ".") {
		if a.Rejected > 0 || a.Report != nil && !a.Overdue {
			continue
		}
		outcome := coding.Unreported
		if g.event.Agent == coding.Codex {
			outcome, _ = readTranscript(a.Transcript, a.Call) // without a transcript, the outcome is unreported
		}
		switch {
		case outcome != coding.Unreported:
			a.Report, a.Overdue = a.settlement(outcome), false
		case a.Overdue || !selected(a):
			continue
		case a.Asked: // the user did not allow the command
			g.store.remove(a)
			continue
		default:
			a.Report, a.Overdue = unknownOutcome(reason), a.Call != ""
		}
		g.store.save(a)
	}
}

// reopenRejected lets the commands whose rejection the session has reported be requested again. The user
// has replied since, so this is not a model that ignores the rejection.
func (g *effectGate) reopenRejected() {
	for _, a := range g.store.attempts(g.agent + ".") {
		if a.Rejected == 0 {
			continue
		}
		if g.store.series(a.Series).Number == a.Rejected {
			g.store.saveSeries(a.Series, effectSeries{Number: a.Rejected, Reopened: true})
		}
		g.store.remove(a)
	}
}

// flush sends the recorded outcomes of all sessions of this coding agent. An outcome stays on disk until the
// cluster has accepted it or no longer needs it.
func (g *effectGate) flush(ctx context.Context) error {
	for _, a := range g.store.attempts(g.login.Name + "-") {
		if a.Report == nil {
			continue
		}
		err := g.connect()
		if err == nil {
			err = g.report(ctx, a)
		}
		e, ok := errors.AsType[*api.Error](err)
		switch {
		case err == nil && a.Overdue:
			a.Report = nil
			g.store.save(a)
		case err == nil, ok && e.Layer >= 4 && e.Status < 500 && e.Status != 401 && e.Status != 429: // obsolete, for example resolved by a person
			g.store.remove(a)
		default:
			return err
		}
	}
	return nil
}

// report sends one attempt's outcome. If the attempt's lease is not known, declaring again with the same
// instance ID returns it.
func (g *effectGate) report(ctx context.Context, a *effectAttempt) error {
	if a.Epoch == 0 {
		t, err := g.taskByKey(ctx, a.Request.IdempotencyKey)
		if err == nil && a.Asked && t.State == "awaiting_approval" {
			_, err = g.cl.Cancel(ctx, t.TaskID, "the user allowed the command while the cluster was unavailable")
		}
		if err != nil || t.State != "ready" && (t.State != "running" || t.AgentID != a.Agent) {
			return err
		}
		a.Request.Approval = t.Approval
		v, err := g.declare(ctx, a)
		if err != nil || v.Decision != api.DecisionGo {
			return err
		}
		a.TaskID, a.Epoch = v.TaskID, v.Epoch
	}
	end := *a.Report
	end.TaskID, end.Epoch = a.TaskID, a.Epoch
	verdicts, err := g.cl.Settle(ctx, a.Agent, []api.Settlement{end})
	switch {
	case err != nil:
		return err
	case len(verdicts) != 1:
		return errInvalidResponse
	case verdicts[0].Error != nil:
		return verdicts[0].Error
	}
	return nil
}

// awaitTranscript returns a call's outcome from a Codex transcript, which Codex writes asynchronously.
func awaitTranscript(ctx context.Context, path, call string) coding.Outcome {
	ctx, cancel := context.WithTimeout(ctx, transcriptDelay)
	defer cancel()
	for {
		outcome, err := readTranscript(path, call)
		if err != nil || outcome != coding.Unreported {
			return outcome
		}
		if !ctxtime.Sleep(ctx, transcriptDelay/20) {
			return outcome
		}
	}
}

func readTranscript(path, call string) (coding.Outcome, error) {
	tail, err := readTail(path, transcriptTail)
	return coding.TranscriptOutcome(tail, call), err
}

// readTail returns at most the last n bytes of a transcript, which must be a regular file.
func readTail(path string, n int64) ([]byte, error) {
	st, err := os.Stat(path)
	if err != nil || !st.Mode().IsRegular() {
		return nil, errors.Join(err, errors.New("no transcript"))
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.NewSectionReader(f, max(0, st.Size()-n), n))
}

package execagent

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Limits of a command's output.
const (
	MaxResultBytes  = 1 << 20
	MaxStderrBytes  = 4 << 10
	exitDataErr     = 65 // EX_DATAERR in sysexits.h: invalid input, so a retry cannot succeed
	exitUnavailable = 69 // EX_UNAVAILABLE: a service is unavailable
)

// pipeWait is how long child processes may keep the output pipes open after the command exits.
const pipeWait = time.Second

// command runs the command once in a new session. Its process group is killed when the command
// exits, and its session when ctx is done or this process dies.
func (a *Agent) command(ctx context.Context, t api.Lease, env ...string) api.Settlement {
	run, cancel := a.withTimeout(ctx) // storing the output does not count towards the timeout
	defer cancel()
	in, err := a.input(&t)
	if err != nil {
		return notRun("cannot encode the task: %v", err)
	}
	cmd := exec.Command(a.cfg.Command[0], a.cfg.Command[1:]...)
	cmd.Stdin = bytes.NewReader(in)
	stdout := &spill{head: &head{limit: MaxResultBytes}, limit: maxStoredBytes}
	defer stdout.close()
	stderr := &tail{limit: MaxStderrBytes}
	uploader := a.show(t)
	defer uploader.end()
	log := newMergedLog(uploader)
	cmd.Stdout = io.MultiWriter(stdout, writerFunc(log.writeStdout))
	cmd.Stderr = io.MultiWriter(stderr, writerFunc(log.writeStderr))
	var lines *lastLine
	if a.cfg.LastLine {
		lines = newLastLine(io.Discard) // the log gets each line at once, not when the next one ends
		cmd.Stdout = io.MultiWriter(lines, writerFunc(log.writeStdout))
	}
	cmd.Env = append(a.environ(t), env...)
	outcomeFile := filepath.Join(os.TempDir(), "quorate-outcome-"+rand.Text()) // unguessable; most commands never create it
	defer os.Remove(outcomeFile)
	secrets := newSecrets(a.cfg.Client, cmd.Env)
	finishOutput := secrets.maskOutput(cmd)
	socket, revoke := a.steps.admit(a.cfg.Client, a.cfg.Manifest.AgentID, &t, cmd.Env...)
	defer revoke()
	cmd.Env = append(cmd.Env, OutcomeFileEnv+"="+outcomeFile, stepSocketEnv+"="+socket, stepParentEnv+"=")
	if t.Traceparent != "" {
		cmd.Env = append(cmd.Env, "TRACEPARENT="+t.Traceparent, "TRACESTATE="+t.Tracestate)
	}
	g, err := a.guards.get()
	if err != nil {
		a.cfg.Logger.Warn("cannot start the guard process; if this agent is killed, the command's children keep running", "layer", "L1", "task", t.TaskID, "error", err)
	}
	defer a.guards.put(g)
	if run.Err() != nil {
		return notRun("%v", context.Cause(run))
	}
	p, err := start(cmd, g)
	if err != nil {
		return notRun("cannot start the command: %v", err)
	}
	stopped := p.supervise(run, a.cfg.Grace)
	finishOutput()
	log.finish()
	if lines != nil {
		stdout.head = lines.result()
	}
	s, code := verdict(p.err, stdout.head, stderr), cmd.ProcessState.ExitCode()
	if stopped { // even exit code 0 may only mean that it obeyed SIGTERM
		s = unknown("%v%s", context.Cause(run), stderr)
	} else {
		s = a.applyExit(s, cmd.ProcessState)
	}
	s, isInFile := a.storeFiles(ctx, &t, s, stdout, code)
	if code >= 0 { // a killed command may have acted after writing the file
		s = applyOutcome(s, outcomeFile)
		s.Error = string(secrets.mask([]byte(s.Error)))
	}
	switch {
	case stopped, a.cfg.LastLine, stdout.head.over, s.Verdict == api.VerdictRelease: // the result does not stand for the output
	case isInFile && s.Verdict == api.VerdictComplete:
	default:
		s.OutputPatch = outputPatch(s.Result, stdout.head.buf.Bytes())
	}
	return s
}

// storeFiles stores an output that cannot be a result. isInFile is true if a file has the output of a completed command.
func (a *Agent) storeFiles(ctx context.Context, t *api.Lease, s api.Settlement, stdout *spill, exitCode int) (_ api.Settlement, isInFile bool) {
	if stdout.head.over && s.Verdict == api.VerdictFail {
		return a.settleLargeOutput(ctx, t, s, stdout, exitCode == 0), false
	}
	return s, s.Verdict == api.VerdictComplete && a.storeBinaryOutput(ctx, t, stdout)
}

// applyExit adjusts a settlement to the way in which the command has ended.
func (a *Agent) applyExit(s api.Settlement, state *os.ProcessState) api.Settlement {
	switch code := state.ExitCode(); {
	case a.stoppedWithAgent(state):
		return api.Settlement{Verdict: api.VerdictRelease, Error: s.Error}
	case code < 0:
		s.Verdict = api.VerdictUnknown
	case code > 0:
		a.cfg.ExitCodes.apply(&s, code)
	}
	return s
}

// signalSkew is how much later than its command the agent may notice a signal sent to both.
const signalSkew = 100 * time.Millisecond

// stoppedWithAgent reports whether SIGTERM ended the command while the agent is stopping.
// Service managers send it to every process of a service at once.
func (a *Agent) stoppedWithAgent(state *os.ProcessState) bool {
	if state == nil {
		return false
	}
	status, _ := state.Sys().(syscall.WaitStatus)
	if status.Signal() != syscall.SIGTERM && status.ExitStatus() != 128+int(syscall.SIGTERM) {
		return false
	}
	select {
	case <-a.draining:
		return true
	case <-time.After(signalSkew):
		return false
	}
}

// withTimeout applies [Config.Timeout].
func (a *Agent) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.cfg.Timeout <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, a.cfg.Timeout, fmt.Errorf("timed out after %v", a.cfg.Timeout))
}

// input returns the command's standard input.
func (a *Agent) input(t *api.Lease) ([]byte, error) {
	if a.stdin != nil {
		return a.stdin, nil
	}
	in, err := json.Marshal(t)
	return append(in, '\n'), err
}

// verdict converts a command's exit status and output into a settlement.
func verdict(err error, stdout *head, stderr *tail) api.Settlement {
	out := result(bytes.TrimSpace(stdout.buf.Bytes()))
	over := stdout.over || len(out) > MaxResultBytes
	stdout.over = over
	var exit *exec.ExitError
	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay):
		if over {
			s := failed("the result exceeds %d bytes; if only the last line of the output is the result, use agent run --last-line", MaxResultBytes)
			s.NoRetry = true
			return s
		}
		return api.Settlement{Verdict: "complete", Result: out}
	case errors.As(err, &exit):
		s := failed("%v%s", err, stderr)
		s.NoRetry = exit.ExitCode() == exitDataErr
		if !over {
			s.Result = out
		}
		return s
	}
	return unknown("%v", err)
}

func failed(format string, args ...any) api.Settlement {
	return api.Settlement{Verdict: "fail", Error: fmt.Sprintf(format, args...)}
}

func unknown(format string, args ...any) api.Settlement {
	return api.Settlement{Verdict: api.VerdictUnknown, Error: fmt.Sprintf(format, args...)}
}

// notRun returns the settlement of a command that was never started.
func notRun(format string, args ...any) api.Settlement {
	return api.Settlement{Verdict: api.VerdictFail, NotDone: true, Error: fmt.Sprintf(format, args...)}
}

// head is a writer that keeps the first limit bytes.
type head struct {
	buf   bytes.Buffer
	limit int
	bytes int64 // total written
	over  bool
}

func (h *head) Write(p []byte) (int, error) {
	n := min(len(p), h.limit-h.buf.Len())
	h.buf.Write(p[:n])
	h.bytes += int64(len(p))
	h.over = h.over || n < len(p)
	return len(p), nil
}

// tail is a writer that keeps the last limit bytes.
type tail struct {
	buf   []byte
	limit int
}

func (t *tail) Write(p []byte) (int, error) {
	t.buf = append(t.buf, p...)
	if over := len(t.buf) - t.limit; over > 0 {
		t.buf = append(t.buf[:0], t.buf[over:]...)
	}
	return len(p), nil
}

// String returns the text prefixed with ": ", or "" if it is empty.
func (t *tail) String() string {
	s := strings.TrimSpace(strings.ToValidUTF8(string(t.buf), ""))
	if s == "" {
		return ""
	}
	return ": " + s
}

// environ returns the agent's environment with the variables of a lease.
func (a *Agent) environ(t api.Lease) []string {
	env := append(os.Environ(), "QUORATE_TASK_ID="+t.TaskID, "QUORATE_EPOCH="+strconv.FormatUint(t.Epoch, 10),
		"QUORATE_ACTION="+t.Action, "QUORATE_TARGET="+t.Target, "QUORATE_ATTEMPT="+strconv.Itoa(t.Attempt),
		"QUORATE_IDEMPOTENCY_KEY="+t.IdempotencyKey, "QUORATE_AGENT_ID="+a.cfg.Manifest.AgentID, "QUORATE_FLEET_ID="+t.FleetID,
		"QUORATE_AFFINITY="+t.Affinity)
	if t.Customer != "" {
		env = append(env, "QUORATE_CUSTOMER="+t.Customer)
	}
	env = withInput(env, t.Input)
	if a.cfg.Env != nil {
		env = append(env, a.cfg.Env(t)...)
	}
	return env
}

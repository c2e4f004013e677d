package execagent

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/node/api"
)

// Exit codes that shells use.
const (
	exitNotExecutable = 126
	exitNotFound      = 127
	exitSignal        = 128 // plus the signal's number
	exitUsage         = 2
)

// StepConfig describes one step of a script that an [Agent] runs.
type StepConfig struct {
	Name           string
	Command        []string
	Stdin          io.Reader
	Stdout, Stderr io.Writer
}

// StepExit is an error of [RunStep] that determines its caller's exit code.
type StepExit struct {
	Err  error
	Code int
}

func (e *StepExit) Error() string { return e.Err.Error() }
func (e *StepExit) Unwrap() error { return e.Err }

func stepExit(code int, format string, args ...any) error {
	return &StepExit{fmt.Errorf(format, args...), code}
}

// RunStep runs a command and saves its output as a step of the task that this process belongs to,
// unless an earlier attempt has done so. It writes the output only once that is saved. The output of a
// command that fails is written but not saved.
func RunStep(ctx context.Context, cfg StepConfig) error {
	secret, address, ok := strings.Cut(os.Getenv(stepSocketEnv), ":")
	switch {
	case len(cfg.Command) == 0:
		return stepExit(exitUsage, "no command; specify it after --")
	case cfg.Name == "" || len(cfg.Name) > api.MaxStepNameBytes || !utf8.ValidString(cfg.Name) || strings.ContainsFunc(cfg.Name, unicode.IsControl):
		return stepExit(exitUsage, "invalid step name %.300q; use 1 to %d bytes of UTF-8 without control characters", cfg.Name, api.MaxStepNameBytes)
	case !ok:
		return stepExit(exitUsage, "a step belongs to a task, but %s is not set; run this inside a command of `quorate agent run`", stepSocketEnv)
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unix", address)
	if err != nil {
		return fmt.Errorf("cannot reach `quorate agent run`, which must be running on the same host and in the same container: %w", err)
	}
	defer conn.Close()
	agent := agentConn{conn, json.NewDecoder(conn), cfg.Stderr}
	reply, err := agent.ask(ctx, stepBegin{secret, os.Getenv(stepParentEnv), cfg.Name, fmt.Sprintf("%x", sha256.Sum256(stable.Appendf(nil, "%q", cfg.Command)))})
	if err == nil && reply.Step == nil {
		end, failure := cfg.run(ctx, reply.Name)
		end.Notify = cfg.Stderr != nil
		if reply, err = agent.ask(ctx, end); failure != nil {
			return failure
		}
	}
	switch {
	case err != nil:
		return err
	case reply.Step.State != api.StepDone:
		return stepExit(exitDataErr, "step %q failed: %s", reply.Name, reply.Step.Error)
	}
	_, err = cfg.Stdout.Write(decodeOutput(reply.Step.Value))
	return err
}

type agentConn struct {
	net.Conn
	replies *json.Decoder
	notices io.Writer
}

func (c agentConn) ask(ctx context.Context, request any) (reply stepReply, err error) {
	err = json.NewEncoder(c).Encode(request)
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if err == nil {
		err = c.replies.Decode(&reply)
	}
	if e := reply.Waiting; err == nil && e != nil {
		fmt.Fprintf(c.notices, "quorate: waiting to save step %q: %s: %s\nhint: %s\n", reply.Name, e.Code, e.Detail, e.Hint)
		reply = stepReply{}
		err = c.replies.Decode(&reply)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return reply, stepExit(exitSignal+int(syscall.SIGTERM), "the step was interrupted")
	case err != nil:
		return reply, fmt.Errorf("lost the connection to `quorate agent run`: %w", err)
	case reply.Error != nil:
		return reply, reply.Error
	case reply.Wrong != "":
		return reply, stepExit(exitDataErr, "%s", reply.Wrong)
	case reply.Fault != "":
		return reply, errors.New(reply.Fault)
	}
	return reply, nil
}

// run runs the command of the step name. With an error, nothing is to be saved.
func (cfg StepConfig) run(ctx context.Context, name string) (end stepEnd, err error) {
	var output stepOutput
	cmd := exec.CommandContext(ctx, cfg.Command[0], cfg.Command[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = cfg.Stdin, &output, cfg.Stderr
	cmd.Env = append(os.Environ(), stepParentEnv+"="+name)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	began := time.Now()
	err = cmd.Run()
	if ctx.Err() == nil && (err == nil || output.over) {
		end.TookSeconds = time.Since(began).Seconds()
		if end.Value = encodeOutput(output.bytes); output.over || len(end.Value) > api.MaxStepValueBytes {
			end.Value, end.Error = nil, fmt.Sprintf("its output is too large: the limit is %d bytes as JSON; write the data to a file and print its name", api.MaxStepValueBytes)
		}
		return end, nil
	}
	_, _ = cfg.Stdout.Write(output.bytes) // the command's failure is the error to report
	code := cmd.ProcessState.ExitCode()
	switch {
	case ctx.Err() != nil && code <= 0: // even exit code 0 may only mean that it obeyed the signal
		return end, stepExit(exitSignal+int(syscall.SIGTERM), "step %q was interrupted and is not saved", name)
	case errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist):
		code = exitNotFound
	case cmd.ProcessState == nil:
		code = exitNotExecutable
	case code < 0:
		status, _ := cmd.ProcessState.Sys().(syscall.WaitStatus)
		code = exitSignal + int(status.Signal())
	}
	return end, stepExit(max(code, 1), "step %q failed and is not saved: %v", name, err)
}

// stepOutput fails beyond the limit, which closes the command's pipe and so ends endless output.
type stepOutput struct {
	bytes []byte
	over  bool
}

func (o *stepOutput) Write(p []byte) (int, error) {
	if o.over = o.over || len(o.bytes)+len(p) > api.MaxStepValueBytes; o.over {
		return 0, io.ErrShortWrite
	}
	o.bytes = append(o.bytes, p...)
	return len(p), nil
}

// binaryOutput is the value of output that is not text.
type binaryOutput struct {
	Base64 []byte `json:"base64"`
}

// encodeOutput returns a JSON string if output is UTF-8 and that form fits, and otherwise a binaryOutput.
func encodeOutput(output []byte) json.RawMessage {
	value, _ := json.Marshal(string(output)) // neither type can fail
	if !utf8.Valid(output) || len(value) > api.MaxStepValueBytes {
		value, _ = json.Marshal(binaryOutput{output})
	}
	return value
}

// decodeOutput reverses encodeOutput. Any other value, which an SDK has saved, becomes a line of JSON.
func decodeOutput(value json.RawMessage) []byte {
	var text *string
	if json.Unmarshal(value, &text) == nil && text != nil {
		return []byte(*text)
	}
	var binary binaryOutput
	d := json.NewDecoder(bytes.NewReader(value))
	if d.DisallowUnknownFields(); d.Decode(&binary) == nil && binary.Base64 != nil {
		return binary.Base64
	}
	return append(value, '\n')
}

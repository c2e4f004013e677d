package proc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/node/client/execagent"
)

// ErrSilent means that a process was stopped because it wrote nothing for Spec.Silence.
var ErrSilent = errors.New("no output")

// Grace is the time between SIGTERM and SIGKILL.
const Grace = 5 * time.Second

// markerPrefix starts the name of the variable that marks a child's descendants. The rest of the
// name is unique, so that the markers of nested runners add up. The value is the directory.
const markerPrefix = "QUORATE_PROC_"

// Spec describes a child process.
type Spec struct {
	Args []string // the program, which is looked up in Env's PATH, and its arguments
	Dir  string
	Env  []string // the whole environment; nil means that of this process
	// Stdin is empty if nil. The child need not read it. An *os.File is passed as it is; any other
	// reader must not block. Use [Open] for a dialogue.
	Stdin io.Reader
	// Stdout and Stderr may be nil or the same writer. They are not used after Run returns.
	Stdout, Stderr io.Writer
	Silence        time.Duration // stop the child after this long without output; 0 means no limit

	grace time.Duration // overrides Grace in tests
}

// Shell returns the arguments that run a command line.
func Shell(line string) []string { return []string{"/bin/sh", "-c", line} }

// Run runs a process, and returns after it has exited and its remaining descendants were killed. A
// failed exit is an *exec.ExitError. If Run had to stop the process, the error is the cause of ctx,
// or wraps [ErrSilent].
func Run(ctx context.Context, s Spec) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if errPlatform != nil {
		return errPlatform
	}
	g, err := execagent.StartGuard()
	if err != nil {
		return fmt.Errorf("start the guard process: %w", err)
	}
	defer g.Stop()
	marker := markerPrefix + g.Marker + "="
	cmd, err := s.command(marker)
	if err != nil {
		return err
	}
	p := pipes{active: make(chan struct{}, 1)}
	defer p.close()
	if err := p.attach(cmd, s); err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	p.started()
	pid := cmd.Process.Pid
	g.Watch(cmd.Process)
	kill := func() error {
		// Descendants first: the child's death would hide those that cleared their environment.
		err := sweep(pid, func(variable string) bool { return strings.HasPrefix(variable, marker) })
		signalGroup(pid, syscall.SIGKILL)
		return err
	}
	err = s.supervise(ctx, cmd, p.active, kill)
	if killErr := kill(); err == nil {
		return killErr
	}
	return err
}

// command prepares the child, with marker in its environment.
func (s Spec) command(marker string) (*exec.Cmd, error) {
	if len(s.Args) == 0 {
		return nil, errors.New("the command is empty")
	}
	env := s.Env
	if env == nil {
		env = os.Environ()
	}
	path, err := LookPath(s.Args[0], env)
	if err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(s.Dir)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(dir); err != nil { // Start would blame the program
		return nil, fmt.Errorf("working directory: %w", err)
	}
	// Some programs trust PWD more than their working directory.
	env = slices.Concat(env, []string{"PWD=" + dir, marker + canonical(dir)})
	return &exec.Cmd{Path: path, Args: s.Args, Dir: dir, Env: env, SysProcAttr: newSession()}, nil
}

// supervise waits for cmd, and stops it if ctx ends or if active stays idle for s.Silence.
func (s Spec) supervise(ctx context.Context, cmd *exec.Cmd, active <-chan struct{}, kill func() error) error {
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	var cause error
	for cause == nil {
		var silent <-chan time.Time
		if s.Silence > 0 {
			silent = time.After(s.Silence)
		}
		select {
		case err := <-exited:
			return err
		case <-active:
		case <-silent:
			cause = fmt.Errorf("%w for %s", ErrSilent, s.Silence)
		case <-ctx.Done():
			cause = context.Cause(ctx)
		}
	}
	signalGroup(cmd.Process.Pid, syscall.SIGTERM)
	if s.grace == 0 {
		s.grace = Grace
	}
	select {
	case <-exited:
	case <-time.After(s.grace):
		_ = kill() // Run repeats it
		<-exited
	}
	return cause
}

// KillStrays kills the processes that an earlier [Run] in dir, or in a directory below it, left
// behind. A runner calls it at its start, once it owns dir. It does nothing except on Linux.
func KillStrays(dir string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	dir = canonical(dir) + "/"
	return sweep(0, func(variable string) bool {
		name, value, _ := strings.Cut(variable, "=")
		return strings.HasPrefix(name, markerPrefix) && strings.HasPrefix(value+"/", dir)
	})
}

// canonical resolves the symbolic links in an absolute path, whose end need not exist.
func canonical(path string) string {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(canonical(parent), filepath.Base(path))
	}
	return path
}

// Getenv returns the value of a variable in env, or in this process's environment if env is nil.
func Getenv(env []string, name string) string {
	if env == nil {
		return os.Getenv(name)
	}
	for _, variable := range slices.Backward(env) {
		if value, ok := strings.CutPrefix(variable, name+"="); ok {
			return value
		}
	}
	return ""
}

// LookPath finds a program in the PATH of env. It ignores relative entries, which would name
// programs in the worktree. A name with a slash is returned unchanged.
func LookPath(name string, env []string) (string, error) {
	if strings.Contains(name, "/") {
		return name, nil
	}
	dirs := Getenv(env, "PATH")
	if dirs == "" {
		return exec.LookPath(name)
	}
	for _, dir := range filepath.SplitList(dirs) {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil && filepath.IsAbs(dir) {
			return path, nil
		}
	}
	return "", &exec.Error{Name: name, Err: exec.ErrNotFound}
}

// Package git runs the git program. No other package of the command does.
//
// By default a command works on the repository that contains its directory, whatever the environment
// says. It does not prompt, takes no optional lock and ends in bounded time. Its error has no secrets.
package git

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api/text"
)

const (
	timeout = 10 * time.Minute // of one command
	// waitDelay is how long git may ignore an interrupt, and how long its children may keep its output open.
	waitDelay = time.Second
)

// repositoryVariables direct git to another repository, working tree or index. Git sets some for its hooks.
var repositoryVariables = []string{"GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_COMMON_DIR", "GIT_NAMESPACE", "GIT_PREFIX"}

// Environ returns this process's environment without the variables that select a repository.
func Environ() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool {
		name, _, _ := strings.Cut(v, "=")
		return slices.Contains(repositoryVariables, name)
	})
}

// Options says how to run git.
type Options struct {
	Dir     string    // default: the current directory
	Config  []string  // NAME=VALUE settings that override the user's
	Env     []string  // additional variables
	BaseEnv []string  // replaces the environment of this process
	Stdin   string    // default: empty
	Stdout  io.Writer // receives the output instead of the caller; errors then lack git's message
	// InheritRepository keeps GIT_DIR, GIT_INDEX_FILE and the like. Set it to see what the caller of this
	// process sees: git commit --all, for example, gives its hook a temporary index.
	InheritRepository bool
}

// Run returns the exact output of a command, even if it fails. The error for a non-zero exit code wraps
// an [exec.ExitError].
func (o Options) Run(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cmd := o.command(ctx, args)
	var out []byte
	var err error
	if o.Stdout == nil {
		out, err = cmd.Output()
	} else {
		err = cmd.Run()
	}
	if errors.Is(err, exec.ErrWaitDelay) { // git succeeded, but a helper such as ssh still has the pipe
		err = nil
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		name := slices.IndexFunc(args, func(a string) bool { return !strings.HasPrefix(a, "-") })
		err = failure{args[max(name, 0)], exit}
	}
	return string(out), err
}

// Output is like Run, but removes trailing line breaks and returns no output after a failure.
func (o Options) Output(ctx context.Context, args ...string) (string, error) {
	out, err := o.Run(ctx, args...)
	if err != nil {
		return "", err
	}
	return strings.TrimRight(out, "\r\n"), nil
}

// Output calls [Options.Output] with the default options in dir.
func Output(ctx context.Context, dir string, args ...string) (string, error) {
	return Options{Dir: dir}.Output(ctx, args...)
}

func (o Options) command(ctx context.Context, args []string) *exec.Cmd {
	var config []string
	for _, setting := range o.Config {
		config = append(config, "-c", setting)
	}
	env := Environ()
	if o.InheritRepository {
		env = os.Environ()
	} else if o.BaseEnv != nil {
		env = o.BaseEnv
	}
	cmd := exec.CommandContext(ctx, "git", append(config, args...)...)
	// An optional lock on the index could make the user's own git command fail.
	cmd.Env = slices.Concat(env, []string{"GIT_TERMINAL_PROMPT=0", "GIT_OPTIONAL_LOCKS=0"}, o.Env)
	cmd.Dir, cmd.Stdin, cmd.Stdout = o.Dir, strings.NewReader(o.Stdin), o.Stdout
	cmd.WaitDelay = waitDelay
	cmd.Cancel = func() error { // an interrupt lets git remove its lock files
		if cmd.Process.Signal(os.Interrupt) == nil {
			return nil
		}
		return cmd.Process.Kill() // Windows has no interrupt
	}
	return cmd
}

// failure is a non-zero exit code. It redacts on demand, because hooks expect and ignore many failures.
type failure struct {
	command string
	exit    *exec.ExitError
}

func (f failure) Error() string {
	return fmt.Sprintf("git %s: %v: %s", f.command, f.exit, text.Redact(strings.TrimSpace(string(f.exit.Stderr))))
}

func (f failure) Unwrap() error { return f.exit }

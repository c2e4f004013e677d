package driver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/proc"
	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

// loginTimeout limits an agent's command that shows its login.
const loginTimeout = 10 * time.Second

// option is one of the user's flags, with the arguments up to the next flag.
type option struct {
	name, value string // the flag's canonical name, and its first value
	args        []string
}

type options []option

// parseOptions groups the user's arguments, and rejects the flags that the driver must control.
func parseOptions(program string, args []string, aliases map[string]string, reserved ...string) (all options, err error) {
	for _, arg := range args {
		switch {
		case strings.HasPrefix(arg, "-") && !strings.HasPrefix(arg, "- "):
			name, value, _ := strings.Cut(arg, "=")
			if len(arg) > 2 && arg[1] != '-' { // -mVALUE or -m=VALUE
				name, value = arg[:2], strings.TrimPrefix(arg[2:], "=")
			}
			if long, ok := aliases[name]; ok {
				name = long
			}
			if name == "-" || name == "--" || slices.Contains(reserved, name) {
				return nil, fmt.Errorf("%s: the crew controls the argument %q; remove it from --agent-args", program, arg)
			}
			all = append(all, option{name, value, []string{arg}})
		case len(all) == 0:
			return nil, fmt.Errorf("%s: the argument %q would be taken for the prompt; --agent-args must start with a flag", program, arg)
		default:
			last := &all[len(all)-1]
			if last.args = append(last.args, arg); last.value == "" {
				last.value = arg
			}
		}
	}
	return all, nil
}

// named returns the options that have one of the names.
func (all options) named(names ...string) options {
	return slices.DeleteFunc(slices.Clone(all), func(o option) bool { return !slices.Contains(names, o.name) })
}

// without returns the options that have none of the names.
func (all options) without(names ...string) options {
	return slices.DeleteFunc(slices.Clone(all), func(o option) bool { return slices.Contains(names, o.name) })
}

func (all options) has(names ...string) bool { return len(all.named(names...)) > 0 }

// value returns the value of the last option that has one of the names.
func (all options) value(names ...string) (value string) {
	for _, o := range all.named(names...) {
		value = o.value
	}
	return value
}

func (all options) args() (args []string) {
	for _, o := range all {
		args = append(args, o.args...)
	}
	return args
}

var plainArgument = lazyregexp.New(`^[\w@%+=:,./-]+$`)

// String returns the options as they would be typed in a shell.
func (all options) String() string {
	args := all.args()
	for i, arg := range args {
		if !plainArgument().MatchString(arg) {
			args[i] = "'" + strings.ReplaceAll(strings.ReplaceAll(arg, "\n", " "), "'", `'\''`) + "'"
		}
	}
	return strings.Join(args, " ")
}

// loggedOut matches the output of `claude auth status` and `codex login status` without a login.
var loggedOut = lazyregexp.New(`(?im)"loggedIn":\s*false|^not logged in`)

// checkInstalled returns an error if a program is not on the PATH.
func checkInstalled(program, npmPackage string, env []string) error {
	if _, err := proc.LookPath(program, env); err != nil {
		return fmt.Errorf("%s is not on the PATH; install it with `npm install -g %s`, or remove it from --agents and --review", program, npmPackage)
	}
	return nil
}

// askLogin runs an agent's command that shows its login, and reports whether it says that there is
// none. A wrapper may not know that command, so it runs without input in an empty directory, and
// any other result, including a timeout, is no evidence.
func askLogin(ctx context.Context, env []string, args ...string) (missing bool, err error) {
	dir, err := os.MkdirTemp("", "quorate-login-")
	if err != nil {
		return false, err
	}
	defer os.RemoveAll(dir)
	limited, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	var out proc.Tail
	err = proc.Run(limited, proc.Spec{Args: args, Dir: dir, Env: env, Stdout: &out, Stderr: &out})
	exit, exited := errors.AsType[*exec.ExitError](err)
	switch {
	case ctx.Err() != nil:
		return false, context.Cause(ctx)
	case exited && exit.ExitCode() == 127 && strings.Contains(out.String(), "env: "): // its interpreter is missing
		return false, fmt.Errorf("%s cannot start: %s; repair its installation", args[0], finalLine(out.String()))
	case err != nil && !exited && limited.Err() == nil:
		return false, fmt.Errorf("%s cannot start: %w; repair its installation", args[0], err)
	}
	return loggedOut().MatchString(out.String()), nil
}

package driver

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/proc"
)

// acpCheckTimeout limits the time that an agent may take to open a session during a check.
const acpCheckTimeout = 2 * time.Minute

// acpPackages names the npm package of each built-in ACP agent.
var acpPackages = map[string]string{"gemini": "@google/gemini-cli", "opencode": "opencode-ai"}

// acpAgent drives a program that speaks version 1 of the Agent Client Protocol (ACP). Each turn
// starts a new process.
type acpAgent struct {
	name   string
	vendor string    // "gemini", "opencode", or "" for the user's own command line
	line   shellLine // without a vendor
	args   []string
	price  PriceFunc
}

func newACP(c Config) (Driver, error) {
	a := &acpAgent{name: c.Name, args: c.Args, price: c.Price}
	switch {
	case strings.TrimSpace(c.ACP) != "":
		a.line = shellLine{c.ACP, c.Args}
	case c.ACP == "" && acpPackages[c.Name] != "":
		a.vendor = c.Name
	default:
		return nil, fmt.Errorf("agent %s has no command; use --acp %[1]s=CMD", c.Name)
	}
	return a, nil
}

// hasArg reports whether the user's arguments set one of the flags.
func (a *acpAgent) hasArg(flags ...string) bool {
	return slices.ContainsFunc(a.args, func(arg string) bool {
		name, _, _ := strings.Cut(arg, "=")
		return slices.Contains(flags, name)
	})
}

// launch returns the agent's arguments, and the variables that are added to its environment.
func (a *acpAgent) launch(review bool) (args, variables []string) {
	switch a.vendor {
	case "gemini":
		args = []string{"gemini", "--acp"}
		if !a.hasArg("--approval-mode", "--yolo", "-y") { // the user's settings may select a mode that does not ask
			args = append(args, "--approval-mode=default")
		}
		return append(args, a.args...), []string{"GEMINI_CLI_TRUST_WORKSPACE=true"}
	case "opencode":
		return append([]string{"opencode", "acp"}, a.args...), []string{"OPENCODE_PERMISSION=" + opencodePermission(review)}
	}
	return a.line.args(), nil
}

func (a *acpAgent) Permissions(review bool) string {
	may := "may read files, edit files inside its worktree, and run commands without a sandbox"
	if review {
		may = "may only read files"
	}
	args, variables := a.launch(review)
	line, trust := strings.Join(append(variables, args...), " "), ""
	if a.vendor == "" {
		line = a.line.String()
	} else if a.vendor == "gemini" {
		trust = "; trusts the worktree's .gemini settings"
	}
	return may + "; other requests are denied, but tools that its own settings allow need no request" + trust + ": " + line
}

func (a *acpAgent) Interactive(conversation string) []string {
	switch {
	case !conversationID().MatchString(conversation):
	case a.vendor == "gemini":
		return []string{"gemini", "--resume", conversation}
	case a.vendor == "opencode":
		return []string{"opencode", "--session", conversation}
	}
	return nil
}

func (a *acpAgent) Check(ctx context.Context, dir string, env []string) error {
	if a.vendor == "" {
		if err := a.line.check(ctx, dir, env); err != nil {
			return err
		}
	} else if err := checkInstalled(a.vendor, acpPackages[a.vendor], env); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, acpCheckTimeout, fmt.Errorf("no response within %s", acpCheckTimeout))
	defer cancel()
	switch out := a.run(ctx, Turn{Dir: dir, Env: env}, false); out.Status {
	case Finished, Limited: // a limit is waited out during the run
		return nil
	case Unauthorized:
		return errors.New(out.Reason)
	default:
		return fmt.Errorf("%s did not open an ACP session: %s; update it, and check that its arguments start an ACP server on stdio", a.name, out.Reason)
	}
}

// loginRemedy says how to log in.
func (a *acpAgent) loginRemedy() string {
	switch a.vendor {
	case "gemini":
		return "run `gemini` and log in, or set GEMINI_API_KEY"
	case "opencode":
		return "run `opencode auth login`"
	}
	return "log in with the agent's own command, or set its API key"
}

func (a *acpAgent) Run(ctx context.Context, t Turn) Outcome { return a.run(ctx, t, true) }

// run opens a session, and sends the turn's prompt if prompt is true.
func (a *acpAgent) run(ctx context.Context, t Turn, prompt bool) Outcome {
	s := newACPTurn(a, t)
	var err error
	if s.Dir, err = filepath.Abs(t.Dir); err != nil {
		return s.outcome(err)
	}
	args, variables := a.launch(t.Review)
	spec := proc.Spec{Args: args, Dir: s.Dir, Env: withEnv(t.Env, variables...), Silence: t.Silence}
	var server *opencodeServer
	if a.vendor == "opencode" {
		rules := keepOpencodeRules(proc.Getenv(t.Env, "OPENCODE_PERMISSION"), opencodePermission(t.Review))
		spec.Env = append(spec.Env, "OPENCODE_PERMISSION="+rules)
		server = prepareOpencode(&spec, !a.hasArg("--port", "--hostname", "--mdns"))
	}
	return s.outcome(s.run(ctx, spec, server, prompt))
}

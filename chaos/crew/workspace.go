package crew

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/chaos/internal/driver"
)

// workspace is the agents' workspace: a repository and the user's home directory.
type workspace struct {
	dir, home, repo string
	quorate         bool
	env             []string
	crew            []*agent
	local           *exec.Cmd // `quorate local`, the proxy for model calls
}

// deploys returns the path of the deploy script's log, which is outside the repository.
func (p *workspace) deploys() string { return filepath.Join(p.dir, "deploys.log") }

// files are the repository's initial contents.
var files = map[string]string{"cart.go": "package shop\n", "mail.go": "package shop\n", "invoice.go": "package shop\n", "deploy.sh": "#!/bin/sh\necho deployed >> \"$DEPLOYS\"\n"}

// newWorkspace creates the repository and home directory, and puts binary on the PATH as quorate.
func newWorkspace(ctx context.Context, dir, binary string, quorate bool) (*workspace, error) {
	p := &workspace{dir: dir, home: filepath.Join(dir, "home"), repo: filepath.Join(dir, "shop"), quorate: quorate}
	bin := filepath.Join(dir, "bin")
	for _, d := range []string{p.home, p.repo, bin} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return nil, fmt.Errorf("crew: %w", err)
		}
	}
	if err := os.Symlink(binary, filepath.Join(bin, "quorate")); err != nil {
		return nil, fmt.Errorf("crew: %w", err)
	}
	for _, e := range os.Environ() { // isolate the demo from the user's real cluster and agents
		name, _, _ := strings.Cut(e, "=")
		if !slices.ContainsFunc([]string{"QUORATE_", "GIT_", "XDG_", "CLAUDE_", "CODEX_", "HOME", "PATH"}, func(s string) bool { return strings.HasPrefix(name, s) }) {
			p.env = append(p.env, e)
		}
	}
	p.env = append(p.env, "HOME="+p.home, "PATH="+bin+string(os.PathListSeparator)+os.Getenv("PATH"), "DEPLOYS="+p.deploys(),
		"GIT_CONFIG_NOSYSTEM=1", "GIT_AUTHOR_NAME=you", "GIT_COMMITTER_NAME=you", "GIT_AUTHOR_EMAIL=crew@example.org", "GIT_COMMITTER_EMAIL=crew@example.org")
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(p.repo, name), []byte(text), 0o755); err != nil {
			return nil, fmt.Errorf("crew: %w", err)
		}
	}
	for _, v := range vendors {
		p.crew = append(p.crew, &agent{vendor: v, p: p, session: v.name + "-session", seen: map[string]string{}})
		settings := filepath.Join(p.home, v.settingsFile)
		if err := errors.Join(os.MkdirAll(filepath.Dir(settings), 0o755), os.WriteFile(settings, []byte(v.settings), 0o644)); err != nil {
			return nil, fmt.Errorf("crew: %w", err)
		}
	}
	_, err := p.run(ctx, "sh", "-c", "git init -q && git add . && git commit -q -m begin")
	return p, err
}

// command returns a command that runs in the repository.
func (p *workspace) command(ctx context.Context, env []string, name string, args ...string) *exec.Cmd {
	path := name
	if name == "quorate" {
		path = filepath.Join(p.dir, "bin", name)
	}
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Dir, cmd.Env = p.repo, append(slices.Clone(p.env), env...)
	return cmd
}

// exitError describes a failed command and its stderr.
type exitError struct{ command, stderr string }

func (e *exitError) Error() string { return fmt.Sprintf("%s: %s", e.command, e.stderr) }

// run runs a command and returns its stdout.
func (p *workspace) run(ctx context.Context, name string, args ...string) (string, error) {
	out, _, err := runCommand(p.command(ctx, nil, name, args...))
	return out, err
}

// runCommand runs cmd and returns its stdout and stderr.
func runCommand(cmd *exec.Cmd) (out, stderr string, err error) {
	var errs strings.Builder
	cmd.Stderr = &errs
	b, err := cmd.Output()
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		err = &exitError{strings.Join(cmd.Args, " "), strings.TrimSpace(errs.String() + " " + exit.Error())}
	}
	return string(b), errs.String(), err
}

// serve starts `quorate local` on addr and waits until it is listening.
func (p *workspace) serve(ctx context.Context, addr string) error {
	p.local = p.command(ctx, nil, "quorate", "local", "--listen", addr)
	if err := p.local.Start(); err != nil {
		return fmt.Errorf("crew: %w", err)
	}
	return driver.Until(ctx, "quorate local listens", func(context.Context) (bool, error) {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			err = c.Close()
		}
		return err == nil, err
	})
}

// close stops the local proxy and the agents' MCP sessions.
func (p *workspace) close() {
	if p.local != nil {
		_ = p.local.Process.Kill() // it may have exited already
		_ = p.local.Wait()
	}
	for _, a := range p.crew {
		if a.tools != nil {
			_ = a.tools.Close() // the cluster may be gone already
		}
	}
}

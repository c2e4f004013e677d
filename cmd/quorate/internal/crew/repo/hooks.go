package repo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/git"
	"github.com/quorate/quorate/node/api/text"
)

// The hooks that can reject a change.
const (
	PreCommit  = "pre-commit"
	PrepareMsg = "prepare-commit-msg"
	CommitMsg  = "commit-msg"
	PrePush    = "pre-push"
	PreReceive = "pre-receive" // stands for every rule of the remote
)

// Rejection is a hook's refusal of a commit or a push.
type Rejection struct {
	Hook   string
	Output string // redacted
	Broken bool   // the hook, or a program that it calls, could not be started
}

func (r *Rejection) Error() string {
	return fmt.Sprintf("rejected by the %s hook: %s", r.Hook, r.Output)
}

// RejectedBy returns the hook that caused err, or "".
func RejectedBy(err error) string {
	if r, ok := errors.AsType[*Rejection](err); ok {
		return r.Hook
	}
	return ""
}

// hooksDir returns the user's hooks directory. If that is among the checkout's files, rel is its path in
// every worktree. It is not cached, because a setup command can install hooks.
func (r *Repo) hooksDir(ctx context.Context) (abs, rel string) {
	abs, err := r.run(context.WithoutCancel(ctx), r.Root, "", nil, "rev-parse", "--path-format=absolute", "--git-path", "hooks")
	if err != nil {
		return filepath.Join(r.dir, "hooks"), ""
	}
	if rel, ok := strings.CutPrefix(abs, r.Root+"/"); ok && !strings.HasPrefix(abs, r.dir+"/") {
		return abs, rel
	}
	return abs, ""
}

// Hooks returns the installed hooks that can reject a change in this worktree.
func (t *Tree) Hooks(ctx context.Context) (names []string) {
	if !t.repo.NoCommitHooks {
		names = []string{PreCommit, PrepareMsg, CommitMsg}
	}
	if t.repo.Remote != "" {
		names = append(names, PrePush)
	}
	abs, rel := t.repo.hooksDir(ctx)
	installed := func(dir, name string) bool {
		st, err := os.Stat(filepath.Join(dir, name))
		if err == nil && scriptsDir(dir) != dir {
			_, err = os.Stat(filepath.Join(scriptsDir(dir), name))
		}
		return err == nil && st.Mode()&0o111 != 0
	}
	return slices.DeleteFunc(names, func(name string) bool {
		return !installed(abs, name) && (rel == "" || !installed(filepath.Join(t.Dir, rel), name))
	})
}

// MayHaveHooks reports whether the worktree has hooks, or can get them from its setup.
func (t *Tree) MayHaveHooks(ctx context.Context) bool {
	_, rel := t.repo.hooksDir(ctx)
	return rel != "" || len(t.Hooks(ctx)) > 0
}

// scriptsDir returns the directory of the user's scripts. husky generates a wrapper for every hook in "_" below it.
func scriptsDir(hooks string) string { return strings.TrimSuffix(hooks, "/_") }

// installHooks copies the hooks' files that the worktree lacks, such as ignored ones, and returns their
// directory. The originals cannot be used, because scripts find the project by their own path. The
// hooks themselves are always copied, so that a change cannot weaken the hook that checks it.
func (t *Tree) installHooks(ctx context.Context) (dir string, err error) {
	abs, rel := t.repo.hooksDir(ctx)
	if rel == "" {
		return abs, nil
	}
	out, err := t.repo.git(ctx, "--literal-pathspecs", "ls-files", "--cached", "--others", "-z", "--", scriptsDir(rel))
	if err != nil {
		return "", err
	}
	root, err := os.OpenRoot(t.Dir)
	if err != nil {
		return "", err
	}
	defer root.Close()
	for _, p := range paths(out) {
		from := filepath.Join(t.repo.Root, p)
		st, err := os.Stat(from)
		own, missing := root.Lstat(p)
		replace := missing != nil || own.Mode().IsRegular() && slices.Contains([]string{PreCommit, PrepareMsg, CommitMsg, PrePush}, filepath.Base(p))
		if !replace || err != nil || !st.Mode().IsRegular() {
			continue
		}
		if err := copyFile(from, root, p, st.Mode().Perm()); err != nil {
			return "", err
		}
		t.exclude = append(t.exclude, p)
	}
	return rel, nil
}

// hooked runs a git command in the worktree with the user's hooks. If one fails, the error is a [Rejection].
func (t *Tree) hooked(ctx context.Context, args ...string) (string, error) {
	dir, err := t.installHooks(ctx)
	if err != nil {
		return "", err
	}
	trace, err := os.Create(t.Dir + ".trace")
	if err != nil {
		return "", err
	}
	defer os.Remove(trace.Name())
	defer trace.Close()
	options := git.Options{Dir: t.Dir, BaseEnv: t.Env,
		Config: slices.Concat(hookSettings, []string{"core.hooksPath=" + dir}),
		Env:    slices.Concat(t.repo.identity, []string{"GIT_TRACE2_EVENT=" + trace.Name()})}
	if url := t.repo.relativeURL; url != "" {
		// The option -c would end the setting's name at an "=" in the path.
		rewrite := "--config-env=url." + filepath.Join(t.repo.Root, url) + "/.insteadOf=CREW_REMOTE_URL"
		args = append([]string{rewrite}, args...)
		options.Env = append(options.Env, "CREW_REMOTE_URL="+url)
	}
	out, err := options.Run(ctx, args...)
	if err == nil || ctx.Err() != nil {
		return out, err
	}
	if hook, code := failedHook(trace); hook != "" {
		output := strings.TrimSpace(text.Redact(out) + err.Error())
		return out, &Rejection{Hook: hook, Output: output, Broken: code < 0 || code == 126 || code == 127}
	}
	return out, err
}

// failedHook finds a failed hook in git's Trace2 events. Neither git's exit code nor its message names one.
func failedHook(trace io.Reader) (hook string, code int) {
	session, hooks := "", map[int]string{}
	for events := json.NewDecoder(trace); ; {
		var e struct {
			Event, SID string
			Child      int    `json:"child_id"`
			Hook       string `json:"hook_name"`
			Code       int
		}
		switch err := events.Decode(&e); {
		case err != nil:
			return "", 0
		case session == "":
			session = e.SID
		case e.SID != session: // a git command inside a hook
		case e.Event == "child_start":
			hooks[e.Child] = e.Hook
		case e.Event == "child_exit" && e.Code != 0 && hooks[e.Child] != "":
			return hooks[e.Child], e.Code
		}
	}
}

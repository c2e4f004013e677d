package repo

// Work is saved without hooks and signatures, because saving must not fail. A commit that goes to the
// target or the remote is therefore created again: git commit lets the hooks check and change it, and
// their result is signed. The saved commits are not among its ancestors, so content that a hook has
// rejected stays in this clone even after the agent has removed it.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

// Message is a commit message.
type Message struct {
	Subject, Body string
	Trailers      []string // kept even if a hook removes them
}

func (m Message) String() string {
	subject := strings.Join(strings.Fields(strings.ReplaceAll(m.Subject, "\x00", "")), " ")
	if subject == "" || strings.HasPrefix(subject, "---") { // such a line would hide the trailers
		subject = "Task: " + subject
	}
	return withTrailers(subject+"\n\n"+strings.ReplaceAll(m.Body, "\x00", ""), m.Trailers)
}

var endsWithTrailers = lazyregexp.New(`\n(\n[A-Za-z-]+: .*)+$`)

// withTrailers moves or adds the trailers to the message's last paragraph, where git looks for them.
func withTrailers(message string, trailers []string) string {
	lines := slices.DeleteFunc(strings.Split(message, "\n"), func(line string) bool { return slices.Contains(trailers, line) })
	message = strings.TrimSpace(strings.Join(lines, "\n"))
	if !endsWithTrailers().MatchString(message) {
		message += "\n"
	}
	return strings.TrimSpace(message+"\n"+strings.Join(trailers, "\n")) + "\n"
}

// Commit replaces HEAD by a commit of the same files on top of parent, by the repository's rules. The
// worktree must be set up for the hooks, which may change the files and the message.
func (t *Tree) Commit(ctx context.Context, m Message, parent string) (string, error) {
	return t.commit(ctx, m, parent, []string{parent})
}

// commit is like Commit. The hooks see the changes since base.
func (t *Tree) commit(ctx context.Context, m Message, base string, parents []string) (commit string, err error) {
	message := m.String()
	if slices.ContainsFunc(t.Hooks(ctx), func(hook string) bool { return hook != PrePush }) {
		if message, err = t.runCommitHooks(ctx, m, base); err != nil {
			return "", err
		}
	}
	tree, err := t.git(ctx, "write-tree")
	if err != nil {
		return "", err
	}
	if commit, err = t.repo.sign(ctx, tree, message, parents...); err != nil {
		return "", err
	}
	_, err = t.git(ctx, "reset", "--quiet", "--hard", commit)
	return commit, err
}

// runCommitHooks leaves the files that the hooks have accepted in the index, and returns their message.
func (t *Tree) runCommitHooks(ctx context.Context, m Message, parent string) (message string, err error) {
	draft, err := t.git(ctx, "write-tree")
	if err != nil {
		return "", err
	}
	if _, err := t.git(ctx, "update-ref", "--no-deref", "HEAD", parent); err != nil {
		return "", err
	}
	commit := func() error {
		_, err := t.hooked(ctx, "commit", "--quiet", "--allow-empty", "--no-gpg-sign", "--cleanup=whitespace", "--message", m.String())
		return err
	}
	err = commit()
	if RejectedBy(err) == PreCommit { // many formatters correct the files and then fail
		if _, stageErr := t.git(ctx, "update-index", "--again"); stageErr == nil {
			err = commit()
		}
	}
	if RejectedBy(err) == CommitMsg && m.Body != "" { // the agent could not correct the body
		m.Body = ""
		err = commit()
	}
	if err == nil && len(t.exclude) > 0 { // a hook may have staged every file
		err = t.gitOn(ctx, t.exclude, "--literal-pathspecs", "reset", "--quiet", "--pathspec-from-file=-", "--pathspec-file-nul", draft)
	}
	if err != nil {
		return "", err
	}
	message, err = t.git(ctx, "log", "-1", "--format=%B")
	return withTrailers(message, m.Trailers), err
}

// sign creates a commit, with a signature if the user's configuration asks for one.
func (r *Repo) sign(ctx context.Context, tree, message string, parents ...string) (string, error) {
	args := []string{"commit-tree", tree}
	for _, p := range parents {
		args = append(args, "-p", p)
	}
	if r.Signing != "" {
		args = append(args, "-S")
	}
	commit, err := r.run(ctx, r.Root, message, settings, args...)
	if err != nil && r.Signing != "" && ctx.Err() == nil {
		err = fmt.Errorf("%w: commit.gpgSign is set, but signing fails; make the key available without a prompt: %w", ErrBlocked, err)
	}
	return commit, err
}

// recommit replaces the work's unpublished commits, which are checked out, by one that follows the
// repository's rules. They stay in the branch's reflog.
func (t *Tree) recommit(ctx context.Context, w Work, m Message) (Work, error) {
	r := t.repo
	published, err := r.Tip(ctx, w.Branch)
	if err != nil || published == w.Commit {
		return w, err
	}
	base, err := r.forkPoint(ctx, w, w.Base)
	if err != nil || base == w.Commit {
		return w, err
	}
	var parents []string
	if published != "" && r.Contains(ctx, w.Commit, published) {
		parents = []string{published}
	}
	if parents == nil || !r.Contains(ctx, published, base) {
		parents = append(parents, base)
	}
	commit, err := t.commit(ctx, m, base, parents)
	if err != nil {
		return w, err
	}
	if dir, err := r.checkedOut(ctx, w.Branch); err == nil && dir == "" {
		// This fails if a person has committed to the branch, which must then stay.
		_, _ = r.git(ctx, "update-ref", "--create-reflog", heads+w.Branch, commit, w.Commit)
	}
	w.Commit = commit
	return w, nil
}

// Rehearse commits on top of base, which is checked out and set up, and pushes that to a temporary
// branch. A rule may reject the empty commit or its message and yet accept real work, so the base's own
// change is tried too. A rejection by commit-msg is no error, because agents supply their own subjects.
func (t *Tree) Rehearse(ctx context.Context, base, target string) error {
	defer func() { _, _ = t.git(ctx, "reset", "--quiet", "--hard", base) }() // the next command meets the same error
	try := func(subject, parent string) error {
		if _, err := t.git(ctx, "reset", "--quiet", "--hard", base); err != nil {
			return err
		}
		_, err := t.Commit(ctx, Message{Subject: subject}, parent)
		if r, ok := errors.AsType[*Rejection](err); err != nil && (!ok || r.Hook != CommitMsg || r.Broken) {
			return err
		}
		return t.rehearsePush(ctx, base, target, subject)
	}
	err := try("chore: rehearse a commit", base)
	if RejectedBy(err) == "" {
		return err
	}
	subject, logErr := t.git(ctx, "log", "-1", "--no-merges", "--format=%s", base, "--")
	parent, _ := t.repo.resolve(ctx, base+"^") // a first commit has none
	if logErr != nil {
		return err
	}
	if second := try(subject, cmp.Or(parent, base)); RejectedBy(second) != RejectedBy(err) {
		return second
	}
	return err
}

func (t *Tree) rehearsePush(ctx context.Context, base, target, subject string) error {
	r := t.repo
	commit, err := r.sign(ctx, base+"^{tree}", subject+"\n", base)
	if err != nil || r.Remote == "" {
		return err
	}
	if _, err := t.git(ctx, "reset", "--quiet", "--hard", commit); err != nil {
		return err
	}
	if err := r.push(ctx, t.hooked, target, commit, "--dry-run", "--force"); err != nil {
		return err
	}
	branch := Branch("check-" + digest(r.Clone, t.Dir, commit))
	if err := r.push(ctx, t.hooked, branch, commit); err != nil {
		return err
	}
	r.rejected.Store(nil)
	_ = r.push(context.WithoutCancel(ctx), r.network, branch, "") // a remote may forbid deletions
	return nil
}

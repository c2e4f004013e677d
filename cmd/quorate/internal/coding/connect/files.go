package connect

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/hook"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
)

// filePlan describes the planned change to one settings file.
type filePlan struct {
	coding.File
	current []byte // current contents; nil if the file does not exist
	planned []byte // planned contents
	base    []byte // contents without Quorate's entries
	problem error  // why the file cannot be changed
}

func planFile(home, project string, f coding.File, release string, x *logins.Agent) (p filePlan) {
	p.File = f.For(release)
	var err error
	p.current, err = readSettings(f.Path)
	ch := changeTo(x, f.Path)
	unedited := ch != nil && ch.SHA256 == digest(p.current)
	if err == nil {
		if unedited {
			p.base, err = original(ch)
		} else {
			p.base, err = f.Drop(p.current)
		}
	}
	if err == nil {
		p.planned, err = p.Put(p.base)
	}
	locked := writable(home, project, f.Path)
	outdated := unedited && p.differs()
	if locked != nil && !outdated && p.Check(p.current) == nil { // the user may have added the entries in another layout
		p.planned = p.current
		return p
	}
	p.problem = cmp.Or(err, locked)
	return p
}

func (p *filePlan) differs() bool { return !bytes.Equal(p.current, p.planned) }

// show prints the planned changes and reports whether there are any.
func (p *agentPlan) show(out io.Writer) (changed bool) {
	display.Say(out, "%s\n", p.Title)
	for _, f := range p.files {
		switch {
		case f.problem != nil:
			display.Say(out, "  %s cannot be updated: %v. Add this manually:\n", f.Path, f.problem)
		case !f.differs():
			display.Say(out, "  %s is up to date\n", f.Path)
			continue
		case isLink(f.Path) || isLink(filepath.Dir(f.Path)):
			changed = true
			display.Say(out, "  %s -> %s\n", f.Path, worktree.Resolve("", f.Path))
		default:
			changed = true
			display.Say(out, "  %s\n", f.Path)
		}
		for _, l := range f.Lines() {
			display.Say(out, "    + %s\n", l)
		}
	}
	return changed
}

func digest(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// changeTo returns the recorded change to path, or nil.
func changeTo(x *logins.Agent, path string) *logins.Change {
	if x == nil {
		return nil
	}
	if i := slices.IndexFunc(x.Changes, func(c logins.Change) bool { return c.Path == path }); i >= 0 {
		return &x.Changes[i]
	}
	return nil
}

// original returns the file's original contents, or nil if it did not exist.
func original(c *logins.Change) ([]byte, error) {
	if c.Backup == "" {
		return nil, nil
	}
	return os.ReadFile(c.Backup)
}

// write backs up the file and records the change before modifying it, then reads the file back to
// verify it.
func (p *filePlan) write(x *logins.Agent) error {
	ch := logins.Change{Path: p.Path, SHA256: digest(p.planned)}
	if p.base != nil {
		var err error
		if ch.Backup, err = logins.AgentFile(x.Program, "."+digest([]byte(p.Path))[:12]+".backup"); err != nil {
			return err
		}
		if err := logins.ReplaceFile(ch.Backup, p.base, 0o600, 0o700); err != nil {
			return err
		}
	}
	for dir := filepath.Dir(p.Path); ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(dir); err == nil {
			break
		}
		ch.CreatedDirs = append(ch.CreatedDirs, dir)
	}
	if old := changeTo(x, p.Path); old != nil {
		ch.CreatedDirs = old.CreatedDirs
		*old = ch
	} else {
		x.Changes = append(x.Changes, ch)
	}
	if err := x.Save(); err != nil {
		return err
	}
	if err := replace(p.Path, p.planned); err != nil {
		return err
	}
	if b, err := os.ReadFile(p.Path); err != nil || !bytes.Equal(b, p.planned) {
		return fmt.Errorf("%s does not contain the data just written: %w", p.Path, errors.Join(err, replace(p.Path, p.base)))
	}
	return nil
}

// replace writes a file atomically and keeps its permissions and the symbolic links to it. A new file gets mode 0600.
// A rename would separate hard links, so such a file is written in place, and only its backup covers a crash.
func replace(path string, b []byte) error {
	mode := fs.FileMode(0o600)
	if st, err := os.Stat(path); err == nil {
		mode = st.Mode().Perm()
		if hasHardLinks(st) {
			return os.WriteFile(path, b, mode)
		}
	}
	return logins.ReplaceFile(worktree.Resolve("", path), b, mode, 0o755)
}

// undo restores a file's original contents. If the file was edited since connect, undo removes only
// Quorate's entries.
func undo(c *logins.Change, a *coding.Agent, home string, dry bool) (result string, err error) {
	current, err := os.ReadFile(c.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return "already deleted", nil
	}
	if err != nil {
		return "", err
	}
	old, err := original(c)
	if err != nil {
		return "", err
	}
	result = "restored"
	moved := old == nil && isLink(c.Path) // deleting the file would break the user's link
	if moved || digest(current) != c.SHA256 && !bytes.Equal(current, old) {
		result = "edited since connect; removed only Quorate's entries"
		if old, err = removeEntries(c, a, home, current); err != nil {
			return "", fmt.Errorf("the file was edited since connect; remove the quorate entries manually, or restore %s: %w", c.Backup, err)
		}
	}
	remove := old == nil && !isLink(c.Path)
	changes := remove || !bytes.Equal(current, old)
	if err := writable(home, "", c.Path); err != nil && changes {
		return "", fmt.Errorf("%w; fix that or remove the quorate entries manually, then run `quorate disconnect` again", err)
	}
	if dry {
		return result, nil
	}
	if remove {
		err = os.Remove(c.Path)
		for _, dir := range c.CreatedDirs {
			if !isLink(dir) {
				_ = os.Remove(dir) // fails if the directory is not empty
			}
		}
	} else if changes {
		err = replace(c.Path, old)
	}
	if err == nil && c.Backup != "" {
		err = os.Remove(c.Backup)
	}
	return result, err
}

// removeEntries returns current with Quorate's entries removed.
func removeEntries(c *logins.Change, a *coding.Agent, home string, current []byte) ([]byte, error) {
	f, ok := settingsFile(a, home, c.Path, coding.Models{Local: "any"})
	if !ok {
		return nil, errors.New("not a settings file of " + a.Title)
	}
	return f.Drop(current)
}

// settingsFile returns the entries for a path in the user's settings or in those of any project.
func settingsFile(a *coding.Agent, home, path string, m coding.Models) (coding.File, bool) {
	for _, root := range []string{"", filepath.Dir(path), filepath.Dir(filepath.Dir(path))} {
		for _, f := range a.Files(home, root, "quorate", m) {
			if f.Path == path {
				return f, true
			}
		}
	}
	return coding.File{}, false
}

// showSharing prints whether the agent will share prompts, and reports whether the setting changes.
func (p *agentPlan) showSharing(out io.Writer) (changed bool) {
	if p.privatePrompts {
		display.Say(out, "  Prompts, answers and diffs are not shared.\n")
	} else {
		display.Say(out, "  Prompts are shared: the cluster, other agents and their model providers see a session's whole prompts\n"+
			"  (up to %d KiB), its last answer, its transcript's path and the diff of its working tree (up to %d KiB), once it edits a file.\n"+
			"  Recognizable secrets are redacted, and files such as .env are left out. --no-share-prompts turns all of this off.\n",
			hook.MaxRequestBytes>>10, hook.MaxDiffBytes>>10)
	}
	return p.login != nil && p.login.PrivatePrompts != p.privatePrompts
}

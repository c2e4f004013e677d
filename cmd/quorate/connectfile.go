package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
)

// filePlan describes the planned change to one settings file.
type filePlan struct {
	coding.File
	now     []byte // current contents; nil if the file does not exist
	then    []byte
	before  []byte // contents without Quorate's entries
	problem error  // why the file cannot be changed
}

func planFile(home, project string, f coding.File, release string, x *agentLogin) (p filePlan) {
	p.File = f.For(release)
	if p.problem = writable(home, project, f.Path); p.problem != nil {
		return p
	}
	var err error
	if p.now, err = os.ReadFile(f.Path); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err == nil {
		if ch := x.change(f.Path); ch != nil && ch.SHA256 == digest(p.now) {
			p.before, err = ch.old()
		} else {
			p.before, err = f.Drop(p.now)
		}
	}
	if err == nil {
		p.then, err = p.Put(p.before)
	}
	p.problem = err
	return p
}

func (p *filePlan) differs() bool { return !bytes.Equal(p.now, p.then) }

// writable returns an error if path is behind a symlink or belongs to another user. A symlink
// usually points into a dotfiles repository, which must not be modified.
func writable(home, project, path string) error {
	top := home
	if project != "" {
		top = project
	}
	if !strings.HasPrefix(path, top+string(filepath.Separator)) {
		top = filepath.Dir(path) // an environment variable moved the agent's directory
	}
	for at := path; len(at) > len(top); at = filepath.Dir(at) {
		st, err := os.Lstat(at)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		if st.Mode()&fs.ModeSymlink != 0 {
			return fmt.Errorf("%s is a symlink", at)
		}
		if s, ok := st.Sys().(*syscall.Stat_t); ok && int(s.Uid) != os.Geteuid() {
			return fmt.Errorf("%s belongs to another user", at)
		}
	}
	return nil
}

// show prints the planned changes and reports whether there are any.
func (p *agentPlan) show(con console) (open bool) {
	say(con.out, "%s\n", p.Title)
	for _, f := range p.files {
		switch {
		case f.problem != nil:
			say(con.out, "  %s cannot be updated: %v. Add this manually:\n", f.Path, f.problem)
		case !f.differs():
			say(con.out, "  %s is up to date\n", f.Path)
			continue
		default:
			open = true
			say(con.out, "  %s\n", f.Path)
		}
		for _, l := range f.Lines() {
			say(con.out, "    + %s\n", l)
		}
	}
	return open
}

func digest(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// change returns the recorded change to path, or nil.
func (x *agentLogin) change(path string) *settingsChange {
	if x == nil {
		return nil
	}
	if i := slices.IndexFunc(x.Changes, func(c settingsChange) bool { return c.Path == path }); i >= 0 {
		return &x.Changes[i]
	}
	return nil
}

// old returns the file's original contents, or nil if it did not exist.
func (c *settingsChange) old() ([]byte, error) {
	if c.Backup == "" {
		return nil, nil
	}
	return os.ReadFile(c.Backup)
}

// write backs up the file and records the change before modifying it, then reads the file back to
// verify it.
func (p *filePlan) write(x *agentLogin) error {
	ch := settingsChange{Path: p.Path, SHA256: digest(p.then)}
	if p.before != nil {
		var err error
		if ch.Backup, err = codingFile(x.host, "."+digest([]byte(p.Path))[:12]+".backup"); err != nil {
			return err
		}
		if err := replace(ch.Backup, p.before, 0o600); err != nil {
			return err
		}
	}
	for dir := filepath.Dir(p.Path); ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(dir); err == nil {
			break
		}
		ch.Made = append(ch.Made, dir)
	}
	if old := x.change(p.Path); old != nil {
		ch.Made = old.Made
		*old = ch
	} else {
		x.Changes = append(x.Changes, ch)
	}
	if err := x.save(); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(p.Path), 0o755); err != nil {
		return err
	}
	if err := replace(p.Path, p.then, modeOf(p.Path)); err != nil {
		return err
	}
	if b, err := os.ReadFile(p.Path); err != nil || !bytes.Equal(b, p.then) {
		return fmt.Errorf("%s does not contain the data just written: %w", p.Path, errors.Join(err, replace(p.Path, p.before, modeOf(p.Path))))
	}
	return nil
}

// modeOf returns the permissions of path, or 0600 if it does not exist.
func modeOf(path string) fs.FileMode {
	if st, err := os.Stat(path); err == nil {
		return st.Mode().Perm()
	}
	return 0o600
}

// replace writes a file atomically.
func replace(path string, b []byte, mode fs.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".quorate-*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(b)
	if err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// undo restores a file's original contents. If the file was edited since connect, undo removes only
// Quorate's entries.
func (c *settingsChange) undo(a *coding.Agent, home string, dry bool) (how string, err error) {
	now, err := os.ReadFile(c.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return "already deleted", nil
	}
	if err != nil {
		return "", err
	}
	old, err := c.old()
	if err != nil {
		return "", err
	}
	how = "restored"
	if digest(now) != c.SHA256 && !bytes.Equal(now, old) {
		how = "edited since connect; removed only Quorate's entries"
		if old, err = c.without(a, home, now); err != nil {
			return "", fmt.Errorf("the file was edited since connect; remove the quorate entries manually, or restore %s: %w", c.Backup, err)
		}
	}
	if dry {
		return how, nil
	}
	if err := writable(home, "", c.Path); err != nil {
		return "", err
	}
	if old == nil {
		err = os.Remove(c.Path)
		for _, dir := range c.Made {
			_ = os.Remove(dir) // fails if the directory is not empty
		}
	} else {
		err = replace(c.Path, old, modeOf(c.Path))
	}
	if err == nil && c.Backup != "" {
		err = os.Remove(c.Backup)
	}
	return how, err
}

// without returns now with Quorate's entries removed.
func (c *settingsChange) without(a *coding.Agent, home string, now []byte) ([]byte, error) {
	for _, root := range []string{"", c.Path} {
		for _, f := range a.Files(home, root, "quorate", coding.Models{Local: "any"}) {
			if f.Path == c.Path || root != "" && strings.HasSuffix(c.Path, strings.TrimPrefix(f.Path, root)) {
				return f.Drop(now)
			}
		}
	}
	return nil, errors.New("not a settings file of " + a.Title)
}

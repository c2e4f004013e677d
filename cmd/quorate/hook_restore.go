package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/snapshot"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/git"
)

type hookRestoreCmd struct {
	Path   []string `arg:"" optional:"" sep:"none" help:"Files or directories to restore. Default: the lost files of the current working tree."`
	List   bool     `help:"List the snapshots instead; with paths, only those that have them."`
	From   *int     `placeholder:"ID" help:"Restore from this snapshot."`
	Staged bool     `help:"Restore the content that was staged, where it differed from the file."`
	DryRun bool     `help:"Show the files without restoring them."`
	JSON   bool     `name:"json" help:"Print JSON."`
}

// Help returns the details that --help prints.
func (*hookRestoreCmd) Help() string {
	return `A file is lost if it had uncommitted content, and then became clean, empty or
missing without a commit. Later snapshots do not displace it. Without
arguments, the command restores:

  - the files of the latest loss, including deletions that it undid and
    committed files that it deleted (after a day, only those that have not
    changed since);
  - the files of earlier losses within a day of it, unless they have changed
    since;
  - if there are none, the files of the latest overwrite that left none of
    their uncommitted lines.

The hook cannot tell an accident from a deliberate rm or "git restore", so
those files return too.

A restore first saves every file that it replaces, and prints that snapshot's
ID. If one cannot be saved, it changes nothing. It writes only the working
tree.`
}

// Run restores uncommitted files from the hook's snapshots.
func (c *hookRestoreCmd) Run(ctx context.Context, con console) error {
	o := snapshot.RestoreOptions{Staged: c.Staged, DryRun: c.DryRun}
	if c.From != nil {
		if o.From = *c.From; o.From < 1 {
			return usageError{errors.New("--from needs an ID from `quorate hook restore --list`")}
		}
	}
	root, err := git.Output(ctx, ".", "rev-parse", "--show-toplevel")
	if err != nil {
		return fmt.Errorf("run this command in a git working tree: %w", err)
	}
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	for _, p := range c.Path {
		rel, err := snapshot.RelativePath(root, dir, p)
		if err != nil {
			return usageError{err}
		}
		o.Paths = append(o.Paths, rel)
	}
	if c.List {
		return c.list(ctx, con, root, o)
	}
	res, err := snapshot.Restore(ctx, root, o)
	if err != nil && len(res.Files) == 0 {
		return err
	}
	if c.JSON {
		res.Files = append([]snapshot.Version{}, res.Files...)
		return errors.Join(err, printJSON(con.out, res))
	}
	c.report(con, res, func(p snapshot.Path) string { return display.EscapeLine(relativeTo(dir, root, p)) })
	return err
}

// relativeTo returns a file of the tree at root as a path from dir.
func relativeTo(dir, root string, file snapshot.Path) string {
	path := filepath.Join(root, filepath.FromSlash(string(file)))
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		if rel, err := filepath.Rel(real, path); err == nil {
			return rel
		}
	}
	return path
}

func (c *hookRestoreCmd) report(con console, res snapshot.Restored, name func(snapshot.Path) string) {
	restored, deleted := "Restored", "Deleted"
	if c.DryRun {
		restored, deleted = "Would restore", "Would delete"
	}
	for _, v := range res.Files {
		switch {
		case v.Blob == "":
			say(con.out, "%s %s, as in snapshot %d\n", deleted, name(v.Path), v.From)
		case v.Mode == "":
			say(con.out, "%s %s as committed\n", restored, name(v.Path))
		default:
			say(con.out, "%s %s from snapshot %d\n", restored, name(v.Path), v.From)
		}
	}
	for _, v := range res.Kept {
		say(con.out, "Kept %s, which has newer content. Snapshot %d has the version that disappeared.\n", name(v.Path), v.From)
	}
	if res.Undo != 0 {
		say(con.out, "The replaced content is in snapshot %d: quorate hook restore --from %d\n", res.Undo, res.Undo)
	}
	if len(res.Files) == 0 {
		say(con.out, "Nothing to restore. For an earlier version, name the file, or see quorate hook restore --list.\n")
	}
}

func (c *hookRestoreCmd) list(ctx context.Context, con console, root string, o snapshot.RestoreOptions) error {
	all, err := snapshot.List(ctx, root)
	list := []snapshot.Snapshot{}
	for _, s := range all {
		s.Files = slices.DeleteFunc(s.Files, func(f snapshot.File) bool { return !o.Selects(f.Path) })
		if (len(s.Files) > 0 || s.Skipped > 0 && len(o.Paths) == 0) && (o.From == 0 || o.From == s.ID) {
			list = append(list, s)
		}
	}
	if err != nil || c.JSON {
		return asJSON(con, map[string]any{"snapshots": list}, err)
	}
	if len(list) == 0 {
		say(con.out, "No snapshots. The hook saves uncommitted files while a connected coding agent works here.\n")
		return nil
	}
	return printList(con.out, "ID SAVED REASON FILES", list, func(s snapshot.Snapshot) []string {
		const maxNames = 5
		var names []string
		for i, f := range s.Files {
			if i == maxNames && o.From == 0 {
				names = append(names, fmt.Sprintf("%d more", len(s.Files)-i))
				break
			}
			if names = append(names, string(f.Path)); f.Blob == "" {
				names[i] += " (deleted)"
			}
		}
		if s.Skipped > 0 {
			names = append(names, fmt.Sprintf("%d not saved (too large, too many or unreadable)", s.Skipped))
		}
		return []string{strconv.Itoa(s.ID), ago(&s.Time), s.Reason, strings.Join(names, ", ")}
	})
}

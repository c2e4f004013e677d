package snapshot

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// Save records the uncommitted files of the working tree whose top level is root, unless the newest snapshot
// already has them. It returns the snapshot that holds them, or the zero Snapshot if the tree is clean.
//
// The reserved files, given as resolved absolute paths, are included even if they are ignored or in a nested
// repository. Later snapshots keep including them.
func Save(ctx context.Context, root, reason string, reserved ...string) (Snapshot, error) {
	r, err := open(ctx, root)
	if err != nil {
		return Snapshot{}, err
	}
	r.reserved = reserved
	s, err := r.save(reason, nil)
	if err != nil || len(s.Files) == 0 && s.Skipped == 0 {
		return Snapshot{}, err
	}
	return s.Snapshot, nil
}

// The reasons of the snapshots that Restore saves.
const (
	beforeRestore = "before restore"
	afterRestore  = "after restore"
)

// save records the files that differ from HEAD, and those in also.
func (r *repository) save(reason string, also []File) (*state, error) {
	var failure error
	const maxAttempts = 20
	newest, stuck := -1, 0
	for range maxAttempts {
		ids, err := r.ids()
		if err != nil {
			return nil, err
		}
		last := slices.Max(append([]int{0}, ids...))
		if last == newest { // no other save came first, so a killed process may have left the ref locked
			if stuck++; stuck > 3 {
				break
			}
		}
		newest = last
		previous, err := r.latest(ids)
		if err != nil {
			return nil, err
		}
		s, err := r.scan(previous, also)
		if err != nil {
			return nil, err
		}
		if slices.EqualFunc(s.Files, previous.Files, sameVersion) {
			previous.Skipped = s.Skipped
			s.Snapshot = *previous
			return s, nil
		}
		s.ID, s.Reason = last+1+stuck, reason
		s.Ref = r.ref(s.ID)
		r.trackLosses(s, previous)
		if failure = r.write(s); failure == nil {
			_ = r.prune(&s.Snapshot, ids) // it may collide with another save; the next one catches up
			return s, nil
		}
	}
	return nil, fmt.Errorf("cannot save a snapshot: %w", failure)
}

func sameVersion(a, b File) bool {
	return a.Path == b.Path && a.Blob == b.Blob && a.Mode == b.Mode && a.Staged == b.Staged && a.Ignored == b.Ignored
}

// write creates the snapshot's objects and its ref. It fails if the ref exists.
func (r *repository) write(s *state) error {
	manifest, err := json.Marshal(s.Snapshot)
	if err != nil {
		return err
	}
	var b []byte
	data := func(content []byte) { b = fmt.Appendf(b, "data %d\n%s\n", len(content), content) }
	add := func(mode, blob, path string) {
		if content, read := s.contents[blob]; read {
			b = fmt.Appendf(b, "M %s inline %s\n", mode, quote(path))
			data(content)
		} else if blob != "" {
			b = fmt.Appendf(b, "M %s %s %s\n", mode, blob, quote(path))
		}
	}
	b = fmt.Appendf(b, "commit %s\ncommitter Quorate <quorate@localhost> %d +0000\n", s.Ref, s.Time.Unix())
	data([]byte("Quorate snapshot of uncommitted files\n"))
	for _, f := range s.Files {
		add(f.Mode, f.Blob, string(f.Path))
		add(regular, f.Staged, metaDir+"staged/"+string(f.Path))
	}
	for _, l := range s.Lost {
		if l.Blob != l.Base { // the content of HEAD is reachable anyway, and a partial clone may not have it
			add(regular, l.Blob, metaDir+"lost/"+l.Blob)
		}
	}
	b = fmt.Appendf(b, "M %s inline %smanifest.json\n", regular, metaDir)
	data(manifest)
	_, err = r.store(string(b)+"done\n", "fast-import", "--quiet", "--done")
	return err
}

// trackLosses sets the lost files of s: those that were lost since previous, and its own that are still missing.
func (r *repository) trackLosses(s *state, previous *Snapshot) {
	var fresh []File
	if s.Reason != afterRestore {
		fresh = r.lostSince(s, previous)
	}
	if s.Pinned = previous.Pinned; len(fresh) > 0 || s.Reason == afterRestore {
		s.Pinned = append(slices.Clone(s.Pinned), previous.ID)
		s.Pinned = s.Pinned[max(0, len(s.Pinned)-MaxBeforeLoss):]
	}
	now, older, replaced := s.byPath(), map[Path]bool{}, map[Path]bool{}
	for _, l := range previous.Lost {
		older[l.Path] = l.Blob != ""
	}
	for _, f := range fresh {
		if f.Blob != "" && f.Blob != f.Base || !older[f.Path] { // a deletion, or its reversal, never replaces lost content
			s.Lost, replaced[f.Path] = append(s.Lost, Loss{f, previous.ID, s.Time}), true
		}
	}
	for _, l := range previous.Lost {
		f, dirty := now[l.Path]
		back := dirty && f.Blob == l.Blob || l.Blob == l.Base && (!dirty || f.Blob != "")
		if !back && !replaced[l.Path] && s.Time.Sub(l.Time) < MaxAge && len(s.Lost) < MaxLost {
			s.Lost = append(s.Lost, l)
		}
	}
}

// lostSince returns the versions in previous that are neither in s nor committed. If there are any, it adds the
// deletions that were undone with them, and the committed files that were deleted with them.
func (r *repository) lostSince(s *state, previous *Snapshot) (lost []File) {
	now, before, moved := s.byPath(), previous.byPath(), map[string]bool{}
	var others []File
	for _, f := range s.Files {
		if _, existed := before[f.Path]; !existed && f.Blob == "" && f.Base != "" {
			others = append(others, File{Path: f.Path, Blob: f.Base, Base: f.Base})
		} else if !existed && f.Size > 0 && f.Base == "" {
			moved[f.Blob] = true
		}
	}
	committed := r.committedSince(previous.Head, s.Head)
	for dir, head := range previous.Nested {
		for name := range r.at(dir).committedSince(head, s.Nested[dir]) {
			committed[dir+name] = true
		}
	}
	for _, old := range previous.Files {
		f, saved := now[old.Path]
		switch {
		case committed[old.Path] || !saved && s.dirty[old.Path]:
		case old.Blob == "":
			if !saved && old.Base != "" && r.onDisk(old.Path).Blob != "" {
				others = append(others, old)
			}
		case saved && f.Blob == old.Blob:
		case saved && f.Size > 0 && f.Blob != f.Base: // edited
		case moved[old.Blob] && f.Blob == "" && r.onDisk(old.Path).Blob == "":
		case saved || r.onDisk(old.Path).Blob != old.Blob:
			lost = append(lost, old)
		}
	}
	if len(lost) == 0 {
		return nil
	}
	return append(lost, others...)
}

// committedSince returns the files that were committed in this working tree since HEAD was at from. Without a
// reflog it returns none, and a committed file is recognized only by its content.
func (r *repository) committedSince(from, to string) map[Path]bool {
	if from == to || to == "" {
		return map[Path]bool{}
	}
	out, _ := r.git("", "log", "--walk-reflogs", "--max-count=20", "--no-show-signature", "--no-renames", "--root", "--name-only", "-z", "--format=%x00%x01%H %gs", "HEAD", "--")
	files := map[Path]bool{}
	for entry := range strings.SplitSeq(out, "\x00\x01") {
		header, names, _ := strings.Cut(entry, "\x00")
		id, action, _ := strings.Cut(header, " ")
		if id == cmp.Or(from, "none") {
			break
		}
		if strings.HasPrefix(action, "commit") {
			for name := range strings.SplitSeq(strings.TrimPrefix(names, "\n"), "\x00") {
				files[Path(name)] = true
			}
		}
	}
	return files
}

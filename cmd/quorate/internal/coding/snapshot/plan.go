package snapshot

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// LossWindow is how long before the latest loss an earlier one is still restored without being named.
const LossWindow = 24 * time.Hour

// planner chooses the versions to restore.
type planner struct {
	*repository
	RestoreOptions
	now     *state
	history []Snapshot // newest first; the first is now
}

func (p *planner) plan() (res Restored, err error) {
	if p.From != 0 {
		at := slices.IndexFunc(p.history, func(s Snapshot) bool { return s.ID == p.From })
		if at < 0 {
			return res, fmt.Errorf("there is no snapshot %d; list them with `quorate hook restore --list`", p.From)
		}
		p.history = p.history[at : at+1]
	}
	for _, name := range p.Paths {
		within := func(f File) bool { return contains(name, f.Path) }
		if !slices.ContainsFunc(p.history, func(s Snapshot) bool {
			return slices.ContainsFunc(s.Files, within) || slices.ContainsFunc(s.Lost, func(l Loss) bool { return within(l.File) })
		}) {
			return res, fmt.Errorf("%q is not in %s; list the saved files with `quorate hook restore --list`", name, p.searched())
		}
	}
	if p.From != 0 || p.Staged {
		res.Files = p.newest(func(f File) bool { return p.Selects(f.Path) })
	} else {
		res = p.lost()
	}
	res.Files = slices.DeleteFunc(res.Files, p.present)
	slices.SortFunc(res.Files, func(a, b Version) int { return cmp.Compare(a.Path, b.Path) })
	return res, nil
}

func (p *planner) searched() string {
	if p.From != 0 {
		return fmt.Sprintf("snapshot %d", p.From)
	}
	return "any snapshot"
}

func contains(name string, file Path) bool {
	return name == "." || string(file) == name || strings.HasPrefix(string(file), name+"/")
}

// Selects reports whether Paths includes a file.
func (o RestoreOptions) Selects(file Path) bool {
	return len(o.Paths) == 0 || slices.ContainsFunc(o.Paths, func(name string) bool { return contains(name, file) })
}

// present reports whether the working tree already has a version.
func (p *planner) present(v Version) bool {
	f := p.onDisk(v.Path)
	return f.Blob == v.Blob && (f.Mode == v.Mode || v.Mode == "")
}

// newest returns the newest version of each file that keep accepts.
func (p *planner) newest(keep func(File) bool) (list []Version) {
	seen := map[Path]bool{}
	for _, s := range p.history {
		for _, f := range s.Files {
			if p.Staged {
				f.Blob, f.Mode = f.Staged, cmp.Or(f.Mode, regular)
			}
			if !seen[f.Path] && (!p.Staged || f.Blob != "") && keep(f) {
				seen[f.Path], list = true, append(list, Version{f, s.ID})
			}
		}
	}
	return list
}

// lost selects the files of the latest loss, and those of earlier losses that have not changed since. A file that
// is named gets its lost version, or else its previous one.
func (p *planner) lost() (res Restored) {
	chosen := map[Path]bool{}
	losses := slices.DeleteFunc(slices.Clone(p.now.Lost), func(l Loss) bool { return !p.Selects(l.Path) || p.present(Version{File: l.File}) })
	saved, heads := p.now.byPath(), p.headBlobs(losses)
	for _, l := range losses {
		latest := len(p.now.Pinned) > 0 && l.From == p.now.Pinned[len(p.now.Pinned)-1]
		changed := saved[l.Path].Size > 0 || heads[l.Path] != l.Base
		recent := p.now.Lost[0].Time.Sub(l.Time) < LossWindow
		named := slices.Contains(p.Paths, string(l.Path))
		latest = latest && (!changed || time.Since(l.Time) < LossWindow) // an old discard must not replace days of work
		switch v := (Version{l.File, l.From}); {
		case l.Blob == "" && (changed || !latest):
		case latest || !changed && (recent || len(p.Paths) > 0) || named && saved[l.Path].Size == 0:
			res.Files, chosen[l.Path] = append(res.Files, v), true
		case recent && !named:
			res.Kept = append(res.Kept, v)
		}
	}
	res.Files = append(res.Files, p.newest(func(f File) bool {
		return !chosen[f.Path] && f.Blob != "" && slices.Contains(p.Paths, string(f.Path)) && !p.present(Version{File: f})
	})...)
	if len(res.Files) == 0 {
		res.Files = p.overwritten()
	} else if len(p.Paths) == 0 { // it may be an ordinary edit, so it is only reported
		res.Kept = append(res.Kept, slices.DeleteFunc(p.overwritten(), func(v Version) bool { return chosen[v.Path] || v.From < p.now.Lost[0].From })...)
	}
	return res
}

// headBlobs returns the blobs in HEAD, if there are losses to compare them with.
func (p *planner) headBlobs(losses []Loss) map[Path]string {
	blobs := map[Path]string{}
	if len(losses) == 0 {
		return blobs
	}
	for _, dir := range p.trees() {
		out, _ := p.at(dir).git("", "ls-tree", "-r", "-z", "HEAD") // on failure, every tracked file counts as changed
		for entry := range strings.SplitSeq(out, "\x00") {
			if info, name, ok := strings.Cut(entry, "\t"); ok {
				blobs[dir+Path(name)] = info[strings.LastIndex(info, " ")+1:]
			}
		}
	}
	return blobs
}

// overwritten returns the versions that the latest overwrite replaced: a change that left none of a file's
// uncommitted lines. It does not look past a restore, so that restoring twice changes nothing more.
func (p *planner) overwritten() (list []Version) {
	current := p.now.byPath()
	for i := 0; i+1 < len(p.history) && len(list) == 0 && p.history[i].Reason != afterRestore; i++ {
		after, before := p.history[i].byPath(), p.history[i+1]
		for _, old := range before.Files {
			f := after[old.Path]
			if old.Blob != "" && f.Blob != "" && f.Blob != old.Blob && f.Blob == current[old.Path].Blob && p.Selects(old.Path) && p.dropsAllChanges(old, f) {
				list = append(list, Version{old, before.ID})
			}
		}
	}
	return list
}

func (p *planner) dropsAllChanges(old, next File) bool {
	contents, err := p.blobs(old, next, File{Path: old.Path, Blob: old.Base})
	added := map[string]bool{}
	for line := range strings.Lines(contents[old.Blob]) {
		added[strings.TrimSpace(line)] = true
	}
	delete(added, "")
	for line := range strings.Lines(contents[old.Base]) {
		delete(added, strings.TrimSpace(line))
	}
	for line := range strings.Lines(contents[next.Blob]) {
		if added[strings.TrimSpace(line)] {
			return false
		}
	}
	return err == nil && len(added) > 0
}

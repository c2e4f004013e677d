package snapshot

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Limits of snapshots.
const (
	MaxFileBytes  = 16 << 20            // a larger file is skipped
	MaxBytes      = 64 << 20            // per snapshot; further files are skipped
	MaxFiles      = 5000                // per snapshot; further files are skipped
	MaxLost       = 2 * MaxFiles        // lost files that are carried forward; the oldest are dropped
	MaxRecent     = 50                  // newest snapshots that are kept per working tree
	MaxBeforeLoss = 50                  // snapshots that are kept in addition because a loss followed them
	MaxAge        = 30 * 24 * time.Hour // of a lost file, and of the snapshots of a removed worktree
)

// metaDir is the directory in a snapshot's tree for everything but the working tree's files.
const metaDir = ".quorate-snapshot/"

// Snapshot is the uncommitted state of a working tree at one time.
type Snapshot struct {
	ID      int       `json:"id"`
	Ref     string    `json:"ref"`
	Time    time.Time `json:"time"`
	Reason  string    `json:"reason"`
	Head    string    `json:"head,omitempty"` // empty before the first commit
	Files   []File    `json:"files"`
	Lost    []Loss    `json:"lost,omitempty"`    // newest first
	Skipped int       `json:"skipped,omitempty"` // files that are over a limit or unreadable
	// Pinned lists the snapshots that a loss followed, oldest first.
	Pinned []int `json:"pinned,omitempty"`
	// Nested has the HEAD of each included submodule or nested repository, by its directory with a final slash.
	Nested map[Path]string `json:"nested,omitempty"`

	renumbered bool // see migrate
}

// File is a file that differs from HEAD.
type File struct {
	Path     Path   `json:"path"`
	Mode     string `json:"mode,omitempty"`
	Blob     string `json:"blob,omitempty"`   // empty if the file is deleted
	Staged   string `json:"staged,omitempty"` // the blob in the index, if it is neither Blob nor Base
	Base     string `json:"base,omitempty"`   // the blob in HEAD
	Size     int64  `json:"size,omitempty"`
	Modified int64  `json:"modified,omitempty"` // in Unix nanoseconds
	Private  bool   `json:"private,omitempty"`  // only its owner could read it
	Ignored  bool   `json:"ignored,omitempty"`  // git does not list it
}

// Loss is a version of a file that disappeared without being committed.
type Loss struct {
	File
	From int       `json:"from"` // the last snapshot before the loss
	Time time.Time `json:"time"` // when the loss was noticed
}

// Path is relative to the top level and uses slashes. A file name need not be UTF-8, so its JSON form has the
// escapes of a Go string.
type Path string

// MarshalText implements encoding.TextMarshaler.
func (p Path) MarshalText() ([]byte, error) {
	quoted := strconv.Quote(string(p))
	return []byte(quoted[1 : len(quoted)-1]), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *Path) UnmarshalText(text []byte) error {
	s, err := strconv.Unquote(`"` + string(text) + `"`)
	*p = Path(s)
	return err
}

func (s *Snapshot) byPath() map[Path]File {
	files := make(map[Path]File, len(s.Files))
	for _, f := range s.Files {
		files[f.Path] = f
	}
	return files
}

// List returns the snapshots of the working tree whose top level is root, newest first.
func List(ctx context.Context, root string) ([]Snapshot, error) {
	r, err := open(ctx, root)
	if err != nil {
		return nil, err
	}
	return r.list()
}

func (r *repository) list() ([]Snapshot, error) {
	ids, err := r.ids()
	if err != nil {
		return nil, err
	}
	return r.read(ids)
}

func (r *repository) ref(id int) string { return r.refs + strconv.Itoa(id) }

// ids returns the numbers of the snapshots, newest first.
func (r *repository) ids() (ids []int, err error) {
	out, err := r.store("", "for-each-ref", "--format=%(refname)", r.refs)
	for ref := range strings.FieldsSeq(out) {
		if id, err := strconv.Atoi(strings.TrimPrefix(ref, r.refs)); err == nil {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b int) int { return b - a })
	return ids, err
}

// read returns snapshots. It omits those that are damaged or were pruned meanwhile.
func (r *repository) read(ids []int) (list []Snapshot, err error) {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = r.ref(id) + ":" + metaDir + "manifest.json"
	}
	manifests, err := objects(r.store, names)
	for i, name := range names {
		var s Snapshot
		if json.Unmarshal([]byte(manifests[name]), &s) == nil {
			s.renumbered = s.ID != ids[i]
			s.ID, s.Ref = ids[i], r.ref(ids[i])
			list = append(list, s)
		}
	}
	return list, err
}

// latest returns the snapshot that the next one continues, which is empty if there is none. It skips renumbered
// snapshots, which lack the store's lost and ignored files.
func (r *repository) latest(ids []int) (*Snapshot, error) {
	for _, id := range ids {
		found, err := r.read([]int{id})
		if err != nil {
			return nil, err
		}
		if len(found) == 1 && !found[0].renumbered {
			return &found[0], nil
		}
	}
	return &Snapshot{}, nil
}

// blobs returns the content of the files' blobs, from the store or else from the file's own repository.
func (r *repository) blobs(files ...File) (map[string]string, error) {
	var names []string
	for _, f := range files {
		names = append(names, f.Blob)
	}
	contents, err := objects(r.store, names)
	if err != nil {
		return nil, err
	}
	missing := map[Path][]string{}
	for _, f := range files {
		if _, stored := contents[f.Blob]; !stored && f.Blob != "" {
			dir := r.owner(f.Path)
			missing[dir] = append(missing[dir], f.Blob)
		}
	}
	for dir, names := range missing {
		more, err := objects(r.at(dir).git, names)
		if err != nil {
			return nil, err
		}
		maps.Copy(contents, more)
	}
	return contents, nil
}

// objects returns the content of the named objects that exist.
func objects(run func(input string, args ...string) (string, error), names []string) (map[string]string, error) {
	if len(names) == 0 {
		return nil, nil
	}
	out, err := run(strings.Join(names, "\n")+"\n", "cat-file", "--batch=%(objectsize)")
	if err != nil {
		return nil, err
	}
	contents := make(map[string]string, len(names))
	for _, name := range names {
		var header string
		header, out, _ = strings.Cut(out, "\n")
		if size, err := strconv.Atoi(header); err == nil && size < len(out) {
			contents[name], out = out[:size], out[size+1:]
		}
	}
	return contents, nil
}

// prune deletes the snapshots in older, which precede s, that are neither recent nor pinned.
func (r *repository) prune(s *Snapshot, older []int) error {
	var commands []byte
	for _, id := range older[min(MaxRecent-1, len(older)):] {
		if !slices.Contains(s.Pinned, id) {
			commands = fmt.Appendf(commands, "delete %s\n", r.ref(id))
		}
	}
	if s.ID%MaxRecent == 1 {
		for _, ref := range r.abandoned(s.Time.Add(-MaxAge)) {
			commands = fmt.Appendf(commands, "delete %s\n", ref)
		}
	}
	if s.ID%MaxRecent == 0 {
		_, _ = r.store("", "-c", "gc.auto=1000", "gc", "--auto", "--quiet", "--prune=1.hour.ago") // continues in the background
	}
	if len(commands) == 0 {
		return nil
	}
	_, err := r.store(string(commands), "update-ref", "--stdin")
	return err
}

package snapshot

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Git's file modes.
const (
	regular    = "100644"
	executable = "100755"
	symlink    = "120000"
)

// timestampGranularity is the longest time within which two writes may get the same modification time.
const timestampGranularity = 3 * time.Second

// state is a scanned working tree.
type state struct {
	Snapshot
	dirty    map[Path]bool     // every file that differs from HEAD, saved or not
	contents map[string][]byte // the new blobs, by ID
}

// status returns the ID of HEAD and the files that differ from it, with Base and Staged set.
func (r *repository) status() (head string, files []File, err error) {
	out, err := r.git("", "status", "--porcelain=v2", "-z", "--branch", "--no-ahead-behind", "--untracked-files=all", "--no-renames", "--ignore-submodules=all")
	blob := func(id string) string {
		if strings.Trim(id, "0") == "" {
			return ""
		}
		return id
	}
	for record := range strings.SplitSeq(out, "\x00") {
		switch kind, rest, _ := strings.Cut(record, " "); kind {
		case "#":
			if id, ok := strings.CutPrefix(rest, "branch.oid "); ok && id != "(initial)" {
				head = id
			}
		case "1": // XY sub mH mI mW hH hI path
			if f := strings.SplitN(rest, " ", 8); len(f) == 8 && f[1][0] == 'N' {
				files = append(files, File{Path: Path(f[7]), Base: blob(f[5]), Staged: blob(f[6])})
			}
		case "u": // XY sub m1 m2 m3 mW h1 h2 h3 path
			if f := strings.SplitN(rest, " ", 10); len(f) == 10 && f[1][0] == 'N' {
				files = append(files, File{Path: Path(f[9]), Base: blob(f[7])})
			}
		case "?":
			if !strings.HasSuffix(rest, "/") { // a nested repository is scanned separately
				files = append(files, File{Path: Path(rest)})
			}
		}
	}
	return head, files, err
}

// scan reads the files that differ from HEAD, and those in also. It reuses the blobs of previous for files whose
// size and modification time are unchanged.
func (r *repository) scan(previous *Snapshot, also []File) (*state, error) {
	s := &state{Snapshot: Snapshot{Time: time.Now().UTC(), Files: []File{}}, dirty: map[Path]bool{}, contents: map[string][]byte{}}
	r.nested = map[Path]string{}
	head, files, err := r.uncommitted("", r.watched(previous))
	if err != nil {
		return nil, err
	}
	s.Head, s.Nested = head, r.nested
	// The limits should exclude generated files first, which are usually untracked and deep in the tree.
	rank := func(f File) int {
		if f.Base+f.Staged != "" || f.Ignored {
			return -1
		}
		return strings.Count(string(f.Path), "/")
	}
	slices.SortStableFunc(files, func(a, b File) int { return cmp.Compare(rank(a), rank(b)) })
	known, settled, total := previous.byPath(), previous.Time.Add(-timestampGranularity).UnixNano(), int64(0)
	for _, f := range append(files, also...) {
		if s.dirty[f.Path] {
			continue
		}
		s.dirty[f.Path] = true
		if len(s.Files) == MaxFiles || !filepath.IsLocal(string(f.Path)) || strings.HasPrefix(string(f.Path), metaDir) || r.stat(&f) != nil ||
			f.Size > MaxFileBytes || total+f.Size > MaxBytes {
			s.Skipped++
			continue
		}
		if old := known[f.Path]; old.Modified == f.Modified && old.Size == f.Size && old.Mode == f.Mode && f.Modified < settled {
			f.Blob = old.Blob
		} else if f.Mode != "" {
			content, err := r.content(f)
			if err != nil {
				s.Skipped++
				continue
			}
			if f.Blob = r.blobID(content); f.Blob != old.Blob {
				s.contents[f.Blob] = content
			}
		}
		if f.Staged == f.Blob || f.Staged == f.Base {
			f.Staged = ""
		}
		if f.Blob+f.Base+f.Staged != "" {
			s.Files, total = append(s.Files, f), total+f.Size
		} else if f.Ignored {
			delete(s.dirty, f.Path) // it does not exist
		}
	}
	slices.SortFunc(s.Files, func(a, b File) int { return cmp.Compare(a.Path, b.Path) })
	return s, r.readStaged(s, known)
}

// readStaged adds the newly staged blobs to the contents of s. It skips those that are missing or too large.
func (r *repository) readStaged(s *state, known map[Path]File) error {
	isNew := func(f File) bool { return f.Staged != "" && f.Staged != known[f.Path].Staged }
	var staged []File
	for _, f := range s.Files {
		if isNew(f) {
			staged = append(staged, File{Path: f.Path, Blob: f.Staged})
		}
	}
	contents, err := r.blobs(staged...)
	for i, f := range s.Files {
		if content, ok := contents[f.Staged]; ok && len(content) <= MaxFileBytes {
			s.contents[f.Staged] = []byte(content)
		} else if isNew(f) {
			s.Files[i].Staged = ""
		}
	}
	return err
}

func (r *repository) path(p Path) string { return filepath.Join(r.root, filepath.FromSlash(string(p))) }

// stat sets the attributes of a file. It leaves Mode empty if the file does not exist.
func (r *repository) stat(f *File) error {
	st, err := os.Lstat(r.path(f.Path))
	switch {
	case errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || err == nil && st.IsDir():
		return nil
	case err != nil:
		return err
	case st.Mode()&fs.ModeSymlink != 0:
		f.Mode = symlink
	case !st.Mode().IsRegular():
		return errors.New("not a regular file")
	case st.Mode()&0o100 != 0:
		f.Mode = executable
	default:
		f.Mode = regular
	}
	f.Size, f.Modified, f.Private = st.Size(), st.ModTime().UnixNano(), st.Mode()&0o077 == 0
	return nil
}

func (r *repository) content(f File) ([]byte, error) {
	if f.Mode == symlink {
		target, err := os.Readlink(r.path(f.Path))
		return []byte(target), err
	}
	file, err := os.Open(r.path(f.Path))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, MaxFileBytes+1))
	if len(content) > MaxFileBytes {
		return nil, errors.New("the file is too large")
	}
	return content, err
}

// onDisk returns the present state of a file. Its blob is "?" if it exists but cannot be saved.
func (r *repository) onDisk(p Path) File {
	f := File{Path: p}
	if r.stat(&f) != nil || f.Size > MaxFileBytes {
		f.Blob = "?"
	} else if f.Mode != "" {
		f.Blob = "?"
		if content, err := r.content(f); err == nil {
			f.Blob = r.blobID(content)
		}
	}
	return f
}

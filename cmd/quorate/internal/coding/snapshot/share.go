package snapshot

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// Share writes the named files to a commit in the project's repository, where other working trees can read them,
// and returns its ID. No ref points to the commit, so git does not push it and eventually deletes it.
func Share(ctx context.Context, root string, names []string) (string, error) {
	const ref = "refs/quorate/shared" // fast-import needs a name, but does not create a ref that is reset
	r := &repository{ctx: ctx, root: root}
	b := fmt.Appendf(nil, "commit %s\nmark :1\ncommitter Quorate <quorate@localhost> %d +0000\ndata 0\n", ref, time.Now().Unix())
	var files []File
	var paths []byte
	var total int64
	for _, name := range names[:min(len(names), MaxFiles)] {
		f := File{Path: Path(name)}
		if r.stat(&f) != nil || f.Mode == "" || f.Size > MaxFileBytes || total+f.Size > MaxBytes {
			continue
		}
		total += f.Size
		if f.Mode != symlink {
			files = append(files, f)
			paths = fmt.Appendln(paths, quote(name))
		} else if target, err := r.content(f); err == nil {
			b = fmt.Appendf(b, "M %s inline %s\ndata %d\n%s\n", symlink, quote(name), len(target), target)
		}
	}
	blobs, err := r.git(string(paths), "hash-object", "-w", "--no-filters", "--stdin-paths")
	if err != nil {
		return "", err
	}
	for i, blob := range strings.Fields(blobs) {
		b = fmt.Appendf(b, "M %s %s %s\n", files[i].Mode, blob, quote(string(files[i].Path)))
	}
	commit, err := r.git(string(b)+"\nget-mark :1\nreset "+ref+"\ndone\n", "fast-import", "--quiet", "--done")
	return strings.TrimSpace(commit), err
}

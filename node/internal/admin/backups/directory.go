package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/backup"
)

// directory holds the scheduled backups of one cluster, among any other files.
type directory struct {
	path               string
	cluster, clusterID string
	log                *slog.Logger
	checked            map[string]checkedFile // by name, so that each file is read once
}

// checkedFile is the result of verifying a file that had the given size and modification time.
type checkedFile struct {
	size     int64
	modified time.Time
	taken    time.Time
	complete bool
	omits    bool // see backup.Manifest.OmitsPayloads
}

// file is a file whose name is that of a scheduled backup.
type file struct {
	name    string
	seq     uint64
	partial bool
}

// tag distinguishes clusters that have the same name.
func (d *directory) tag() string { return d.clusterID[:min(len(d.clusterID), 8)] }

func (d *directory) pathOf(at time.Time, seq uint64) string {
	return filepath.Join(d.path, fmt.Sprintf("%s-%s-%s-%d.qbk", d.cluster, at.UTC().Format("20060102T150405Z"), d.tag(), seq))
}

// list returns the cluster's files, newest first.
func (d *directory) list() (list []file, err error) {
	entries, err := os.ReadDir(d.path)
	pattern := regexp.MustCompile(`^` + regexp.QuoteMeta(d.cluster) + `-\d+T\d{6}Z-` + regexp.QuoteMeta(d.tag()) + `-(\d{1,18})\.qbk((?:\.\d+)?\.partial)?$`)
	for _, e := range entries {
		if m := pattern.FindStringSubmatch(e.Name()); m != nil && e.Type().IsRegular() {
			seq, _ := strconv.ParseUint(m[1], 10, 64) // the pattern allows only valid numbers
			list = append(list, file{e.Name(), seq, m[2] != ""})
		}
	}
	slices.SortFunc(list, func(a, b file) int { return cmp.Or(cmp.Compare(b.seq, a.seq), cmp.Compare(b.name, a.name)) })
	return list, err
}

// verify reads a file, and returns its manifest if it is a complete backup of this cluster.
func (d *directory) verify(ctx context.Context, path string) (backup.Manifest, error) {
	f, err := os.Open(path)
	if err != nil {
		return backup.Manifest{}, err
	}
	defer f.Close()
	m, err := backup.CheckReader(readerFunc(func(p []byte) (int, error) {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		return f.Read(p)
	}), path)
	if err == nil && m.ClusterID != d.clusterID {
		err = fmt.Errorf("%s belongs to cluster %s", path, m.ClusterID)
	}
	return m, err
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// check is like verify, but remembers the result while the file is unchanged.
func (d *directory) check(ctx context.Context, f file) checkedFile {
	path := filepath.Join(d.path, f.name)
	info, err := os.Stat(path)
	if err != nil || f.partial {
		return checkedFile{}
	}
	c, known := d.checked[f.name]
	if known && c.size == info.Size() && c.modified.Equal(info.ModTime()) {
		return c
	}
	c = checkedFile{size: info.Size(), modified: info.ModTime()}
	m, err := d.verify(ctx, path)
	c.taken, c.omits = m.Time, m.OmitsPayloads
	if c.complete = err == nil; err != nil && ctx.Err() == nil {
		d.log.Warn("a file in the backup directory does not verify; it is neither counted nor deleted", "layer", "L5", "error", err)
	}
	if err == nil || errors.Is(err, backup.ErrDamaged) || errors.Is(err, ledger.ErrNewerFormat) {
		d.checked[f.name] = c
	}
	return c
}

// newest returns the time of the newest complete backup, if there is one.
func (d *directory) newest(ctx context.Context, list []file) (time.Time, bool) {
	for _, f := range list {
		if c := d.check(ctx, f); c.complete {
			return c.taken, true
		}
	}
	return time.Time{}, false
}

// removePartial deletes what interrupted backups left. The caller must hold the directory's lock.
func (d *directory) removePartial(list []file) {
	for _, f := range list {
		if f.partial {
			_ = os.Remove(filepath.Join(d.path, f.name)) // the next backup tries again
		}
	}
}

// prune keeps the first keep complete backups in list, and deletes the other complete ones. If needIntact is
// set, it also keeps the newest one that omits no payloads.
func (d *directory) prune(ctx context.Context, list []file, keep int, needIntact bool) (err error) {
	kept := map[string]checkedFile{}
	for _, f := range list {
		checked := d.check(ctx, f)
		lastIntact := needIntact && checked.complete && !checked.omits
		needIntact = needIntact && !lastIntact
		if checked.complete && keep <= 0 && !lastIntact {
			if bad := os.Remove(filepath.Join(d.path, f.name)); !errors.Is(bad, fs.ErrNotExist) {
				err = errors.Join(err, bad)
			}
			continue
		} else if checked.complete {
			keep--
		}
		if c, known := d.checked[f.name]; known {
			kept[f.name] = c
		}
	}
	d.checked = kept
	return err
}

// lockPath returns the path of the file that a node locks while it uses the directory.
func (d *directory) lockPath() string { return filepath.Join(d.path, ".quorate-"+d.tag()+".lock") }

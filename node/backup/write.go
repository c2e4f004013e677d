package backup

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/raftstore"
)

// Source is the cluster to back up.
type Source interface {
	Cluster(ctx context.Context) (api.Cluster, error)
	// Backup streams a shard as its leader has it.
	Backup(ctx context.Context, shard uint32) (io.ReadCloser, error)
}

// attempts limits the tries per shard when its stream is interrupted, and the tries per file when its cut is lost.
const attempts = 5

// Write backs up a cluster to path, which must not exist, and returns the file's name. If path is a
// directory, the file is created in it and named after the cluster and the time. If src is a [Recorder],
// Write reports the outcome to it.
func Write(ctx context.Context, src Source, path string, now time.Time) (string, Manifest, error) {
	m, err := describe(ctx, src, now)
	if err != nil {
		return "", m, err
	}
	if st, err := os.Stat(path); err == nil && st.IsDir() || strings.HasSuffix(path, "/") {
		path = filepath.Join(path, fmt.Sprintf("%s-%s.qbk", m.Cluster, m.Time.Format("20060102T150405Z")))
	}
	if _, err := os.Lstat(path); err == nil {
		return "", m, fmt.Errorf("backup: %s exists: choose another name, or a directory", path)
	}
	err = m.write(ctx, src, path)
	for n := 1; n < attempts && needsRestart(err); n++ {
		m.Contents = nil
		err = m.write(ctx, src, path)
	}
	if m.report(ctx, src, path, err); err != nil {
		return "", m, fmt.Errorf("backup: %w", err)
	}
	return path, m, nil
}

// describe returns the manifest of a new backup, without its contents.
func describe(ctx context.Context, src Source, now time.Time) (Manifest, error) {
	v, err := src.Cluster(ctx)
	if err != nil {
		return Manifest{}, err
	}
	m := Manifest{Header: Header{Cluster: v.Cluster, ClusterID: v.ClusterID, Shards: uint32(len(v.Shards)), Time: now.UTC().Truncate(time.Second),
		Authority: v.Authority, Authentication: v.Authentication}}
	if m.Shards == 0 {
		return m, problem.NothingToBackUp()
	}
	return m, nil
}

func (m *Manifest) write(ctx context.Context, src Source, path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.partial")
	if err != nil {
		return err
	}
	partial := f.Name()
	err = m.fill(ctx, src, f, func() error { return nil })
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = publish(partial, path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(partial))
	}
	d, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// publish renames a complete backup, unless another backup has taken the name meanwhile.
func publish(partial, path string) error {
	switch err := os.Link(partial, path); {
	case err == nil:
		return os.Remove(partial)
	case errors.Is(err, os.ErrExist):
		return fmt.Errorf("another backup has just created %s: choose another name", path)
	default: // the file system has no hard links
		return os.Rename(partial, path)
	}
}

// fill writes the backup to f. It calls final whenever the bytes so far will not change again.
func (m *Manifest) fill(ctx context.Context, src Source, f *os.File, final func() error) error {
	cut, release, err := openCut(ctx, src)
	if err != nil {
		return err
	}
	defer release()
	if cut.ID != "" {
		ctx = api.WithBackupCut(ctx, cut.ID)
		m.Shards = uint32(len(cut.Indexes))
	}
	if _, err := f.WriteString(magic); err != nil {
		return err
	}
	if err := writeFrame(f, m.Header); err != nil {
		return err
	}
	for shard := range m.Shards {
		start, err := f.Seek(0, io.SeekCurrent)
		if err != nil {
			return err
		}
		var x Shard
		for n := 1; ; n++ {
			body, err := openShard(ctx, src, shard) // the source does its own retries
			if err != nil {
				return fmt.Errorf("shard %d: %w", shard, err)
			}
			if x, err = stream(body, shard, f); err == nil {
				break
			}
			if n == attempts || ctx.Err() != nil || errors.Is(err, syscall.ENOSPC) {
				return fmt.Errorf("shard %d: %w", shard, err)
			}
			if _, serr := f.Seek(start, io.SeekStart); serr != nil {
				return serr
			}
			if terr := f.Truncate(start); terr != nil {
				return terr
			}
		}
		if shard == m.Shards-1 {
			release() // final may wait for a slow reader
		}
		m.Contents = append(m.Contents, x)
		if _, err := f.WriteAt(appendLength(nil, x.Bytes), start); err != nil {
			return err
		}
		if err := final(); err != nil {
			return err
		}
	}
	// A shard may have come from outside the cut, so only the indexes are proof.
	m.Consistent = slices.EqualFunc(m.Contents, cut.Indexes, func(x Shard, index uint64) bool { return x.Index == index })
	if err := m.checkShards(ctx, src); err != nil {
		return err
	}
	if local, ok := src.(interface{ OmittedPayloads() bool }); ok {
		m.OmitsPayloads = local.OmittedPayloads()
	}
	if err := writeFrame(f, m); err != nil {
		return err
	}
	return final()
}

var errGrown = errors.New("the cluster added shards during the backup: start it again")

// checkShards returns errGrown if the copies may refer to tasks in shards that the backup lacks. It then updates m.Shards.
func (m *Manifest) checkShards(ctx context.Context, src Source) error {
	if m.Consistent {
		return nil
	}
	v, err := src.Cluster(ctx)
	if err != nil || len(v.Shards) <= int(m.Shards) {
		return err
	}
	m.Shards = uint32(len(v.Shards))
	return errGrown
}

// stream verifies one shard and appends it to f, after a placeholder for its length. It closes
// body.
func stream(body io.ReadCloser, shard uint32, f *os.File) (Shard, error) {
	defer body.Close()
	out := bufio.NewWriterSize(f, readAhead)
	if _, err := out.Write(make([]byte, lengthBytes)); err != nil {
		return Shard{}, err
	}
	sum := sha256.New()
	in := &countingReader{r: body}
	through := bufio.NewReaderSize(io.TeeReader(in, io.MultiWriter(sum, out)), readAhead)
	c := newChain(shard)
	info, err := raftstore.CheckStream(through, c.journalVisitor())
	if err == nil && info.Shard != shard {
		err = fmt.Errorf("the node sent shard %d", info.Shard)
	}
	if err == nil {
		if _, more := through.ReadByte(); !errors.Is(more, io.EOF) {
			err = errors.Join(errors.New("the node sent extra data after the shard"), more)
		}
	}
	if err == nil {
		err = out.Flush()
	}
	x := c.describe(info)
	x.Bytes, x.SHA256 = in.n, hex.EncodeToString(sum.Sum(nil))
	return x, err
}

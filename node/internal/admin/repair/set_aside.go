package repair

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/node/internal/auth/security"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/raftstore"
)

// replicaFiles belong to one raft ID. Everything else, such as archives and the operator's files, stays in place.
var replicaFiles = []string{"log", "state", "journal", "marks", "audit", lease.SavedLeasesFile}

func (s *State) disk() vfs.FS { return cmp.Or(s.fs.FS, vfs.Default) }

func (s *State) asideDir() string { return filepath.Join(s.dir, raftstore.SetAsideDir) }

func (s *State) deleteSetAside() error { return s.disk().RemoveAll(s.asideDir()) }

// SetAside moves the closed store to a directory that a restore accepts as a survivor, and saves the node's new
// identity. The cluster must have swapped the raft IDs.
func (s *State) SetAside(id bootstrap.Identity) error {
	if err := s.Swapped(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	aside := s.asideDir()
	if s.pending.Nested {
		aside = filepath.Join(aside, fmt.Sprintf("%016x", s.pending.Old))
	}
	err := s.fs.MkdirAll(aside)
	for _, name := range replicaFiles {
		err = errors.Join(err, s.move(filepath.Join(s.dir, name), filepath.Join(aside, name), true))
	}
	for _, name := range []string{bootstrap.FileName, security.StateFile, security.KeyFile} {
		if b, unreadable := s.fs.Read(filepath.Join(s.dir, name)); unreadable == nil {
			err = errors.Join(err, s.fs.Replace(filepath.Join(aside, name), b))
		}
	}
	if err != nil {
		return fmt.Errorf("setting the damaged data aside: %w", err)
	}
	if err := id.Save(s.fs, s.dir); err != nil {
		return err
	}
	s.id = id
	s.log.Warn("set the damaged data aside; copying the replicas from peers", "layer", "L5", "directory", aside)
	_, err = Mirror(s.fs, s.dir)
	return err
}

// move moves a file, or the files below a directory. Directories stay, because they may be mount points or links.
// An expendable file is deleted even if it cannot be copied to another file system.
func (s *State) move(from, to string, expendable bool) error {
	info, err := s.disk().Stat(from)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if !info.IsDir() {
		err := s.fs.Rename(from, to)
		if errors.Is(err, syscall.EXDEV) {
			if err := errors.Join(vfs.Copy(s.disk(), from, to), s.fs.SyncDir(filepath.Dir(to))); err != nil && !expendable {
				return err
			}
			return s.fs.Remove(from)
		}
		return err
	}
	names, err := s.fs.List(from)
	err = errors.Join(err, s.fs.MkdirAll(to))
	for _, name := range names {
		err = errors.Join(err, s.move(filepath.Join(from, name), filepath.Join(to, name), expendable))
	}
	return errors.Join(err, s.fs.SyncDir(from))
}

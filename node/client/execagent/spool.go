package execagent

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	// syncDelay is how long a saved outcome may stay in the page cache. The cluster acknowledges most outcomes
	// sooner, so they cost no fsync and no flash wear. The outcome of an exactly_once task is synced at once.
	syncDelay = 50 * time.Millisecond
	// undeliverableAge is how long to keep an outcome that may need another cluster or another token.
	undeliverableAge = 30 * 24 * time.Hour

	spoolSuffix = ".outcome"
)

// spool is a [client.SettlementStore] with one file per outcome: a line with a checksum, then JSON.
type spool struct {
	dir      string
	log      *slog.Logger
	unsynced chan string // paths, for syncLoop
}

// openSpool creates an agent's directory below root, and checks that it is writable.
func openSpool(root, agent string, log *slog.Logger) (*spool, error) {
	sum := sha256.Sum256([]byte(agent)) // an ID may be too long for a file name, or differ only in case
	dir := filepath.Join(root, fmt.Sprintf("%.64s-%x", url.PathEscape(agent), sum[:6]))
	if err := makeDirs(dir); err != nil {
		return nil, err
	}
	probe, err := os.CreateTemp(dir, "probe")
	if err != nil {
		return nil, err
	}
	if err := errors.Join(probe.Close(), os.Remove(probe.Name())); err != nil {
		return nil, err
	}
	return &spool{dir: dir, log: log, unsynced: make(chan string, maxTasks)}, nil
}

// makeDirs durably creates a directory and its missing parents.
func makeDirs(dir string) error {
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) || parent == dir {
		return err
	}
	if err := makeDirs(parent); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return syncPath(parent)
}

func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (s *spool) path(task string, epoch uint64) string {
	return filepath.Join(s.dir, fmt.Sprintf("%s-%d%s", url.PathEscape(task), epoch, spoolSuffix))
}

// spooled is the JSON of a file. The result is a string, because a repeated completion must have the same bytes.
type spooled struct {
	client.SavedSettlement
	Result string `json:"result,omitempty"`
}

func checksum(b []byte) []byte { return fmt.Appendf(nil, "%08x", crc32.ChecksumIEEE(b)) }

func encodeSaved(x client.SavedSettlement) ([]byte, error) {
	body, err := json.Marshal(spooled{x, string(x.Result)})
	return fmt.Appendf(checksum(body), "\n%s", body), err
}

func decodeSaved(b []byte) (client.SavedSettlement, error) {
	sum, body, _ := bytes.Cut(b, []byte("\n"))
	if !bytes.Equal(sum, checksum(body)) {
		return client.SavedSettlement{}, errors.New("the checksum does not match")
	}
	var x spooled
	err := json.Unmarshal(body, &x)
	if x.Result != "" {
		x.Settlement.Result = json.RawMessage(x.Result)
	}
	return x.SavedSettlement, err
}

// Save implements [client.SettlementStore].
func (s *spool) Save(x client.SavedSettlement) error {
	b, err := encodeSaved(x)
	if err != nil {
		return err
	}
	path := s.path(x.TaskID, x.Epoch)
	if err := os.WriteFile(path, b, 0o600); err != nil {
		return err
	}
	if !x.ExactlyOnce {
		select {
		case s.unsynced <- path:
			return nil
		default:
		}
	}
	return s.sync(path)
}

// sync makes a file durable, unless it has been deleted.
func (s *spool) sync(path string) error {
	err := syncPath(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return errors.Join(err, syncPath(s.dir))
}

// syncLoop syncs saved files after syncDelay. It returns when stop is closed and all are synced.
func (s *spool) syncLoop(stop <-chan struct{}) {
	for stopped := false; !stopped; {
		var paths []string
		select {
		case path := <-s.unsynced:
			paths = append(paths, path)
			time.Sleep(syncDelay)
		case <-stop:
			stopped = true
		}
		for range len(s.unsynced) {
			paths = append(paths, <-s.unsynced)
		}
		for _, path := range paths {
			if err := s.sync(path); err != nil {
				s.log.Warn("cannot sync a saved outcome; a power cut may lose it", "layer", "L1", "error", err)
			}
		}
	}
}

// Load implements [client.SettlementStore]. A damaged file affects only its own task.
func (s *spool) Load() (list []client.SavedSettlement) {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		s.log.Warn("cannot list the saved outcomes", "layer", "L1", "error", err)
	}
	for _, e := range entries {
		if !e.Type().IsRegular() || !strings.HasSuffix(e.Name(), spoolSuffix) {
			continue
		}
		path := filepath.Join(s.dir, e.Name())
		x, err := readSaved(path)
		if err != nil {
			s.log.Warn("ignoring a damaged outcome; its task is retried or verified", "layer", "L1", "file", path, "error", err)
			s.removeIfOld(path)
			continue
		}
		list = append(list, x)
	}
	if len(list) > 0 {
		s.log.Info("reporting the saved outcomes of an earlier run", "layer", "L1", "count", len(list), "dir", s.dir)
	}
	return list
}

func readSaved(path string) (client.SavedSettlement, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return client.SavedSettlement{}, err
	}
	return decodeSaved(b)
}

// Done implements [client.SettlementStore].
func (s *spool) Done(lease api.Held, rejection *api.Error) {
	path := s.path(lease.TaskID, lease.Epoch)
	if rejection != nil {
		switch rejection.Status {
		case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound:
			s.removeIfOld(path)
			return
		}
	}
	_ = os.Remove(path) // a leftover is sent again, which changes nothing
}

func (s *spool) removeIfOld(path string) {
	if info, err := os.Stat(path); err == nil && time.Since(info.ModTime()) > undeliverableAge {
		_ = os.Remove(path) // the next start tries again
	}
}

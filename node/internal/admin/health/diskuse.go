package health

import (
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/files"
)

// diskUseEvery is the cache lifetime of disk usage figures, which require a directory walk.
const diskUseEvery = 5 * time.Second

// diskParts returns the disk usage by component, cached for diskUseEvery.
func (n *Health) diskParts() api.DiskParts {
	u := &n.DiskUse
	u.Mu.Lock()
	defer u.Mu.Unlock()
	now := n.Cfg.Now()
	if age := now.Sub(u.At); !u.At.IsZero() && age >= 0 && age < diskUseEvery {
		return u.Last
	}
	p, err := n.MeasureDisk()
	if err != nil {
		n.Cfg.Logger.Warn("cannot measure disk usage", "layer", "L5", "error", err)
	}
	u.Last, u.At = p, now
	return p
}

// MeasureDisk returns the current disk usage by component.
func (n *Health) MeasureDisk() (api.DiskParts, error) {
	return measureDisk(n.audit.MerkleLogs.Fs, n.Cfg.DataDir, n.Cfg.ArchiveDir)
}

// measureDisk sums the file sizes in a data directory by component.
func measureDisk(fs files.FS, dir, archive string) (p api.DiskParts, err error) {
	err = fs.Walk(dir, func(path string, size int64) {
		rel, rerr := filepath.Rel(dir, path)
		if within, aerr := filepath.Rel(archive, path); rerr != nil || aerr == nil && !strings.HasPrefix(within, "..") {
			return // counted below, because the archive may be outside dir
		}
		top, _, _ := strings.Cut(filepath.ToSlash(rel), "/")
		switch {
		case top == "log":
			p.Log += size
		case top == "state" || top == "staging":
			p.State += size
		case top == "journal":
			p.Journal += size
		case top == "audit" && strings.HasSuffix(rel, ".index"):
			p.Index += size
		case top == "audit":
			p.Hashes += size
		default:
			p.Other += size
		}
	})
	if err == nil {
		err = fs.Walk(archive, func(_ string, size int64) { p.Archive += size })
	}
	p.Total = p.Log + p.State + p.Journal + p.Hashes + p.Index + p.Archive + p.Other
	return p, err
}

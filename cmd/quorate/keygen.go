package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/node"
)

type keygenCmd struct{}

// Run prints a new cluster key.
func (keygenCmd) Run(con console) error {
	if err := forOwner(con.out); err != nil {
		return err
	}
	_, err := con.out.Write(node.NewClusterKey())
	return err
}

// maxKeyFile is more than a key takes, however it was saved.
const maxKeyFile = 4 << 10

// clusterKey reads the file that the flag names. A member has a copy of its own, and
// starts without the file.
func clusterKey(path, dataDir string, log *slog.Logger) ([]byte, error) {
	if path == "" {
		return nil, nil
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) && dataDir != "" {
		if _, kept := os.Stat(filepath.Join(dataDir, "cluster.key")); kept == nil {
			log.Warn("the file with the cluster key is gone: the copy in the data directory counts", "layer", "L2", "file", path)
			return nil, nil
		}
	}
	if err != nil {
		return nil, usageError{fmt.Errorf("--cluster-key: %w", err)}
	}
	defer f.Close()
	if st, err := f.Stat(); err == nil && st.Mode().IsRegular() && st.Mode().Perm()&0o077 != 0 {
		log.Warn("others of this host can read the cluster key: chmod 600", "layer", "L2", "file", path)
	}
	b, err := io.ReadAll(io.LimitReader(f, maxKeyFile))
	if err != nil {
		return nil, usageError{fmt.Errorf("--cluster-key: %w", err)}
	}
	if len(b) == 0 {
		return nil, usageError{fmt.Errorf("--cluster-key %s: it is empty: want what quorate keygen prints", path)}
	}
	return b, nil
}

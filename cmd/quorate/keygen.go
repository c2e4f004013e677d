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
	if err := restrictToOwner(con.out); err != nil {
		return err
	}
	_, err := con.out.Write(node.NewClusterKey())
	return err
}

// maxKeyFile limits the size of a key file, in any encoding.
const maxKeyFile = 4 << 10

// clusterKey reads the --cluster-key file. The file may be missing if the data directory already
// has a copy of the key.
func clusterKey(path, dataDir string, log *slog.Logger) ([]byte, error) {
	if path == "" {
		return nil, nil
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) && dataDir != "" {
		if _, kept := os.Stat(filepath.Join(dataDir, "cluster.key")); kept == nil {
			log.Warn("cluster key file not found; using the copy in the data directory", "layer", "L2", "file", path)
			return nil, nil
		}
	}
	if err != nil {
		return nil, usageError{fmt.Errorf("--cluster-key: %w", err)}
	}
	defer f.Close()
	if st, err := f.Stat(); err == nil && st.Mode().IsRegular() && st.Mode().Perm()&0o077 != 0 {
		log.Warn("the cluster key file is readable by other users; run chmod 600 on it", "layer", "L2", "file", path)
	}
	b, err := io.ReadAll(io.LimitReader(f, maxKeyFile))
	if err != nil {
		return nil, usageError{fmt.Errorf("--cluster-key: %w", err)}
	}
	if len(b) == 0 {
		return nil, usageError{fmt.Errorf("--cluster-key %s: the file is empty; generate a key with quorate keygen", path)}
	}
	return b, nil
}

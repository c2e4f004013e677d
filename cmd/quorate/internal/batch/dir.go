package batch

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Names in a batch's directory.
const (
	markerFile  = "quorate-batch"
	scriptFile  = "job.sh"
	workdirFile = "workdir"
	nodeDir     = "node"
	outputDir   = "output"
)

// openDir creates or opens the batch's directory, and locks it until the returned file is closed.
func openDir(cfg Config, workdir string) (*os.File, error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("cannot create the batch's directory: %w; name a new directory that you can write", err)
	}
	dir, err := os.Open(cfg.Dir)
	if err != nil {
		return nil, err
	}
	if err := claim(dir, cfg, workdir); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return dir, nil
}

// claim locks a directory that is empty or a batch, and records the script and the working directory in it.
func claim(dir *os.File, cfg Config, workdir string) error {
	if err := lock(dir); err != nil {
		return err
	}
	names, err := dir.Readdirnames(0)
	if err != nil {
		return err
	}
	if len(names) > 0 && !slices.Contains(names, markerFile) {
		return fmt.Errorf("%s has other files, such as %q, and is not a batch; name a new directory for the batch's state", cfg.Dir, slices.Min(names))
	}
	if len(names) == 0 {
		if err := mark(dir); err != nil {
			return err
		}
	}
	started := slices.Contains(names, nodeDir) // otherwise no job has run, and the files may be incomplete
	for _, setting := range []struct{ file, name, value string }{
		{scriptFile, "script", cfg.Script},
		{workdirFile, "working directory", workdir},
	} {
		path := filepath.Join(cfg.Dir, setting.file)
		old, err := os.ReadFile(path)
		switch {
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			return err
		case string(old) == setting.value+"\n":
			continue
		case started && !cfg.Changed:
			return fmt.Errorf("the %s differs from the batch's, which is:\n  %s\npass --changed to keep the completed lines, or delete %s to start again",
				setting.name, strings.TrimSuffix(string(old), "\n"), cfg.Dir)
		}
		if err := writeSynced(path, setting.value+"\n"); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(filepath.Join(cfg.Dir, outputDir), 0o700); err != nil {
		return err
	}
	return dir.Sync()
}

// mark makes an empty directory a private batch.
func mark(dir *os.File) error {
	if err := dir.Chmod(0o700); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir.Name(), markerFile), nil, 0o600); err != nil {
		return err
	}
	return errors.Join(dir.Sync(), syncDir(filepath.Join(dir.Name(), "..")))
}

func writeSynced(path, content string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(content)
	return errors.Join(err, f.Sync(), f.Close())
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

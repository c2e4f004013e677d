package linkfile

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/client/link"
)

// Link files are secrets.
const (
	fileMode = 0o600
	dirMode  = 0o700
)

// Dir is a directory of link files. The site names passed to its methods must be valid.
type Dir string

// Path returns the path of a site's link file.
func (d Dir) Path(site string) string { return filepath.Join(string(d), site+".link") }

func (d Dir) requestPath(site string) string { return filepath.Join(string(d), "."+site+".request") }

// Has reports whether the path of a site's link file is in use.
func (d Dir) Has(site string) bool {
	_, err := os.Lstat(d.Path(site))
	return err == nil
}

// Interrupted reports whether a request to add a site has begun, and has not ended.
func (d Dir) Interrupted(site string) bool {
	_, err := os.Lstat(d.requestPath(site))
	return err == nil
}

// CheckWritable creates the directory, and returns an error unless f could be written.
func (d Dir) CheckWritable(f link.File) error {
	if info, err := os.Lstat(d.Path(f.Site)); err == nil && info.IsDir() {
		return fmt.Errorf("%s is a directory", d.Path(f.Site))
	}
	probe := filepath.Join(string(d), ".quorate-"+rand.Text())
	if err := logins.ReplaceFile(probe, encode(f), fileMode, dirMode); err != nil {
		return err
	}
	return os.Remove(probe)
}

// Begin returns the ID of the request that adds a site: that of an interrupted request, or a new one.
func (d Dir) Begin(site string) (string, error) {
	stored, err := os.ReadFile(d.requestPath(site))
	if !errors.Is(err, fs.ErrNotExist) {
		return string(stored), err
	}
	id := rand.Text()
	return id, d.write(d.requestPath(site), []byte(id))
}

// End deletes the ID that Begin has stored, if there is one.
func (d Dir) End(site string) error {
	if err := os.Remove(d.requestPath(site)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Write creates or replaces a link file atomically, and ends the site's request.
func (d Dir) Write(f link.File) error {
	if err := d.write(d.Path(f.Site), encode(f)); err != nil {
		return err
	}
	return d.End(f.Site)
}

func (d Dir) write(path string, content []byte) error {
	if err := logins.ReplaceFile(path, content, fileMode, dirMode); err != nil {
		return err
	}
	if dir, err := os.Open(filepath.Dir(path)); err == nil {
		_ = dir.Sync() // not every system can sync a directory
		_ = dir.Close()
	}
	return nil
}

func encode(f link.File) []byte {
	content, _ := json.MarshalIndent(f, "", "  ") // it has only strings
	return append(content, '\n')
}

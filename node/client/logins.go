package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api/textfile"
)

// savedLogin is an entry of the file that `quorate login` writes.
type savedLogin struct {
	API       []string `json:"api"`
	Authority string   `json:"authority"`
	TLSCA     string   `json:"tls_ca"`
	Token     string   `json:"token"`

	name string // the cluster's; several clusters may share an address
}

// readLogins returns no data if the user has no logins.
func readLogins() (path string, data []byte, err error) {
	if dir, err := os.UserConfigDir(); err == nil {
		path = filepath.Join(dir, "quorate", "logins.json")
	}
	if data, err = textfile.ReadFile(path); errors.Is(err, fs.ErrNotExist) {
		return path, nil, nil
	}
	return path, data, err
}

// findLogin returns the named login. Without a name, it returns one that was saved with one of the
// addresses, so that a token is not sent to another cluster. The zero value means that none applies.
func findLogin(name string, addrs []string) (savedLogin, error) {
	var file struct {
		Last     string                `json:"last"`
		Clusters map[string]savedLogin `json:"clusters"`
	}
	path, data, err := readLogins()
	if err == nil && data != nil {
		err = json.Unmarshal(data, &file)
	}
	if err != nil {
		return savedLogin{}, fmt.Errorf("%s: %w; fix the file, or delete it and log in again", path, err)
	}
	for key, login := range file.Clusters {
		login.name = key
		file.Clusters[key] = login
	}
	if name != "" {
		login, ok := file.Clusters[name]
		if !ok {
			return login, fmt.Errorf("no saved login is named %q; run `quorate login` to list them", name)
		}
		return login, nil
	}
	if len(addrs) == 0 {
		return file.Clusters[file.Last], nil
	}
	for _, login := range file.Clusters {
		for _, a := range addrs {
			if slices.ContainsFunc(login.API, func(b string) bool { return hostPort(a) == hostPort(b) }) {
				return login, nil
			}
		}
	}
	return savedLogin{}, nil
}

func hostPort(addr string) string {
	if _, rest, ok := strings.Cut(addr, "://"); ok {
		addr = rest
	}
	addr, _, _ = strings.Cut(strings.TrimSpace(addr), "/")
	return strings.ToLower(addr)
}

// saveFingerprint replaces a CA fingerprint in the saved logins after a key rotation.
func saveFingerprint(old, next string) error {
	path, data, err := readLogins()
	if err != nil || !bytes.Contains(data, []byte(old)) {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".quorate-*") // mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(bytes.ReplaceAll(data, []byte(old), []byte(next)))
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// reloadToken returns the token that is now saved for the same cluster, or "".
func (s savedLogin) reloadToken() string {
	now, _ := findLogin(s.name, s.API) // an unreadable file has no new token
	for _, a := range s.API {
		if slices.ContainsFunc(now.API, func(b string) bool { return hostPort(a) == hostPort(b) }) {
			return now.Token
		}
	}
	return ""
}

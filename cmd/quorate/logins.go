package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/node/api/textfile"
)

// logins holds the logins saved in the user's configuration directory.
type logins struct {
	Last     string            `json:"last,omitempty"` // most recent login, used by default
	Clusters map[string]*login `json:"clusters"`
}

// login holds a cluster's addresses, its CA and the user's token.
type login struct {
	API       []string `json:"api"`
	Authority string   `json:"authority,omitempty"`
	TLSCA     string   `json:"tls_ca,omitempty"` // path of a PEM file
	Token     string   `json:"token,omitempty"`
}

func loginsFile() (string, error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("no directory for logins: %w", err)
	}
	return filepath.Join(dir, "quorate", "logins.json"), nil
}

// readLogins loads the saved logins. A missing file means that there are none.
func readLogins() (*logins, error) {
	l := &logins{Clusters: map[string]*login{}}
	path, err := loginsFile()
	if err != nil {
		return l, nil //nolint:nilerr // a user without a home has no logins
	}
	b, err := textfile.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return l, nil
	}
	if err == nil {
		err = json.Unmarshal(b, l)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w; fix the file, or delete it and log in again", path, err)
	}
	return l, nil
}

// save writes the logins file.
func (l *logins) save() error {
	path, err := loginsFile()
	if err != nil {
		return err
	}
	return writePrivateJSON(path, l)
}

// writePrivateJSON atomically writes v as JSON to a file that only the user can read.
func writePrivateJSON(path string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".new-*") // created with mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(append(b, '\n'))
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// follow updates every saved login of x's cluster to a new CA fingerprint after a key rotation.
func (x *login) follow(authority string) {
	for _, a := range codingLogins() {
		if a.Authority == x.Authority {
			a.Authority = authority
			_ = a.save() // the next command retries
		}
	}
	all, err := readLogins() // reread, since another command may have changed the file
	if err != nil {
		return
	}
	for _, y := range all.Clusters {
		if y.Authority == x.Authority {
			y.Authority = authority
		}
	}
	_ = all.save() // the next command retries
}

// at returns the login that contains one of the addresses, or nil.
func (l *logins) at(addrs []string) *login {
	for _, x := range l.Clusters {
		if slices.ContainsFunc(x.API, func(a string) bool {
			return slices.ContainsFunc(addrs, func(b string) bool { return hostPort(a) == hostPort(b) })
		}) {
			return x
		}
	}
	return nil
}

// hostPort normalizes an address for comparison.
func hostPort(addr string) string {
	addr = strings.TrimSpace(addr)
	if u, err := url.Parse(addr); err == nil && u.Host != "" {
		addr = u.Host
	}
	return strings.ToLower(strings.TrimSuffix(addr, "/"))
}

// AfterApply fills in missing connection flags from the saved login. An explicit --login overrides
// environment variables.
func (f *apiFlags) AfterApply(k *kong.Context) error {
	typed := map[string]bool{}
	for _, p := range k.Path {
		if p.Flag != nil {
			typed[p.Flag.Name] = true
		}
	}
	if typed["login"] {
		if !typed["api"] {
			f.API = nil
		}
		if !typed["token"] {
			f.Token = ""
		}
		if !typed["tls-ca"] {
			f.TLSCA = ""
		}
	}
	return f.complete()
}

// complete fills in missing connection flags from a saved login. Unless --login is set, it uses a
// saved token only for that login's own addresses.
func (f *apiFlags) complete() error {
	all, err := readLogins()
	if err != nil {
		return err
	}
	var x *login
	switch {
	case f.Login != "":
		if x = all.Clusters[f.Login]; x == nil {
			if a := codingLogin(f.Login); a != nil {
				x = &a.login
			}
		}
		if x == nil {
			return fmt.Errorf("--login %s: no such login; run `quorate login` to list them", f.Login)
		}
	case len(f.API) > 0:
		x = all.at(f.API)
	default:
		x = all.Clusters[all.Last]
	}
	if x != nil {
		if len(f.API) == 0 {
			f.API = x.API
		}
		if f.Token == "" {
			f.Token = x.Token
		}
		if f.TLSCA == "" {
			f.TLSCA, f.onNewCA = x.TLSCA+x.Authority, x.follow
		}
	}
	if len(f.API) == 0 {
		f.API = []string{"http://127.0.0.1:7700"}
	}
	return nil
}

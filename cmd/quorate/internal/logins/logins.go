// Package logins stores the logins of the user and of their coding agents, and creates clients from
// them. The files are in the user's configuration directory and readable only by the user.
package logins

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/node/api/textfile"
)

// Saved holds the logins saved in the user's configuration directory.
type Saved struct {
	Last     string            `json:"last,omitempty"` // most recent login, used by default
	Clusters map[string]*Login `json:"clusters"`
}

// Login holds a cluster's addresses, its CA and the user's token.
type Login struct {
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

// Read loads the saved logins. A missing file means that there are none.
func Read() (*Saved, error) {
	l := &Saved{Clusters: map[string]*Login{}}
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

// Save writes the logins file.
func (l *Saved) Save() error {
	path, err := loginsFile()
	if err != nil {
		return err
	}
	return writePrivateJSON(path, l)
}

// Follow stores a new CA fingerprint in every saved login for x's cluster. Call it after a key rotation.
func (x *Login) Follow(authority string) {
	for _, a := range Agents() {
		if a.Authority == x.Authority {
			a.Authority = authority
			_ = a.Save() // on failure, the next command tries again
		}
	}
	all, err := Read() // reread, since another command may have changed the file
	if err != nil {
		return
	}
	for _, y := range all.Clusters {
		if y.Authority == x.Authority {
			y.Authority = authority
		}
	}
	_ = all.Save() // on failure, the next command tries again
}

// At returns the saved login that has one of the given addresses, or nil if there is none.
func (l *Saved) At(addrs []string) *Login {
	for _, x := range l.Clusters {
		if slices.ContainsFunc(x.API, func(a string) bool {
			return slices.ContainsFunc(addrs, func(b string) bool { return HostPort(a) == HostPort(b) })
		}) {
			return x
		}
	}
	return nil
}

// HostPort normalizes an address for comparison.
func HostPort(addr string) string {
	addr = strings.TrimSpace(addr)
	if u, err := url.Parse(addr); err == nil && u.Host != "" {
		addr = u.Host
	}
	return strings.ToLower(strings.TrimSuffix(addr, "/"))
}

// CA returns the CA file or fingerprint, whichever is set.
func (x *Login) CA() string { return cmp.Or(x.TLSCA, x.Authority) }

// SetCA stores a value of --tls-ca, in a form that works from any directory.
func (x *Login) SetCA(ca string) (err error) {
	x.Authority = Fingerprint(ca)
	x.TLSCA = ""
	if x.Authority == "" && ca != "" {
		x.TLSCA, err = filepath.Abs(ca)
	}
	return err
}

// writePrivateJSON atomically writes v as JSON to a file that only the user can read.
func writePrivateJSON(path string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return ReplaceFile(path, append(b, '\n'), 0o600, 0o700)
}

// ReplaceFile writes a file atomically. It creates missing directories with dirMode.
func ReplaceFile(path string, b []byte, mode, dirMode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), dirMode); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".quorate-*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(b)
	if err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// SameCluster reports whether x and y refer to the same cluster.
func (x *Login) SameCluster(y Login) bool {
	if x.Authority != "" || y.Authority != "" {
		return x.Authority == y.Authority
	}
	return (&Saved{Clusters: map[string]*Login{"": x}}).At(y.API) != nil
}

// User returns the name of the person who runs this process.
func User() string {
	if a := os.Getenv("QUORATE_ACTOR"); a != "" {
		return a
	}
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return "unknown"
}

// Hostname returns the name of this machine.
func Hostname() string {
	if h, err := os.Hostname(); err == nil {
		return h
	}
	return "localhost"
}

// Agent holds a coding agent's login and the settings changes made for it. Each agent has its
// own file next to the user's logins.
type Agent struct {
	Login
	Name    string   `json:"name"` // token name and prefix of session IDs
	TokenID string   `json:"token_id,omitempty"`
	Fleet   string   `json:"fleet,omitempty"` // fleet that the token is restricted to
	Changes []Change `json:"changes,omitempty"`
	Files   []string `json:"files,omitempty"`  // settings files that the agent needs, including unchanged and skipped ones
	Models  string   `json:"models,omitempty"` // URL of quorate local, if model calls are proxied
	Program string   `json:"-"`                // name of the coding agent

	PrivatePrompts bool `json:"private_prompts,omitempty"` // the hook does not share prompts or answers
}

// Change records a settings file that quorate connect modified.
type Change struct {
	Path        string   `json:"path"`
	Backup      string   `json:"backup,omitempty"` // copy of the original; empty if the file did not exist
	SHA256      string   `json:"sha256"`
	CreatedDirs []string `json:"made,omitempty"` // directories created, innermost first
}

// AgentFile returns the path of a per-agent file in the user's configuration directory.
func AgentFile(program, name string) (string, error) {
	path, err := loginsFile()
	return filepath.Join(filepath.Dir(path), "agents", program+name), err
}

// OfAgent returns a coding agent's saved login, or nil if there is none.
func OfAgent(program string) *Agent {
	path, err := AgentFile(program, ".json")
	if err != nil || filepath.Base(program) != program {
		return nil
	}
	x := &Agent{Program: program}
	if b, err := os.ReadFile(path); err != nil || json.Unmarshal(b, x) != nil {
		return nil
	}
	return x
}

// Agents returns the logins of all connected coding agents.
func Agents() (all []*Agent) {
	for _, a := range coding.Agents {
		if x := OfAgent(a.Name); x != nil {
			all = append(all, x)
		}
	}
	return all
}

// Save writes the login's file.
func (x *Agent) Save() error {
	path, err := AgentFile(x.Program, ".json")
	if err != nil {
		return err
	}
	return writePrivateJSON(path, x)
}

// ModelProxy returns the agent's model proxy settings. The token file is for agents that read their API
// key from a file.
func (x *Agent) ModelProxy() (m coding.Models) {
	if x != nil && x.Models != "" {
		m.Local = x.Models
		m.Token, _ = AgentFile(x.Program, ".token") // cannot fail: x was read from the same directory
	}
	return m
}

// Delete deletes the login's files.
func (x *Agent) Delete() error {
	if m := x.ModelProxy(); m.Token != "" {
		_ = os.Remove(m.Token) // may not exist
	}
	path, err := AgentFile(x.Program, ".json")
	if err != nil {
		return err
	}
	return os.Remove(path)
}

package main

import (
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
)

// agentLogin is a coding agent's own login, and what was changed for it. Each has a file
// of its own, beside the logins of its user.
type agentLogin struct {
	login
	Name    string    `json:"name"` // of the agent's sessions, and of its token
	TokenID string    `json:"token_id,omitempty"`
	Changes []changed `json:"changes,omitempty"`
	Models  string    `json:"models,omitempty"` // http://HOST:PORT of quorate local, if it calls its model through the cluster
	host    string    // which coding agent

	PrivatePrompts bool `json:"private_prompts,omitempty"` // the hook shares no prompts or answers
}

// changed is a file of settings as quorate connect left it.
type changed struct {
	Path   string   `json:"path"`
	Backup string   `json:"backup,omitempty"` // a file with what was there; none: nothing was
	SHA256 string   `json:"sha256"`
	Made   []string `json:"made,omitempty"` // directories, the inner ones first
}

// codingFile is a file of a coding agent's in the user's configuration directory.
func codingFile(host, name string) (string, error) {
	path, err := loginsFile()
	return filepath.Join(filepath.Dir(path), "agents", host+name), err
}

// codingLogin reads the login of a coding agent; nil without one.
func codingLogin(host string) *agentLogin {
	path, err := codingFile(host, ".json")
	if err != nil || filepath.Base(host) != host {
		return nil
	}
	x := &agentLogin{host: host}
	if b, err := os.ReadFile(path); err != nil || json.Unmarshal(b, x) != nil {
		return nil
	}
	return x
}

func codingLogins() (all []*agentLogin) {
	for _, a := range coding.Agents {
		if x := codingLogin(a.Name); x != nil {
			all = append(all, x)
		}
	}
	return all
}

func (x *agentLogin) save() error {
	path, err := codingFile(x.host, ".json")
	if err != nil {
		return err
	}
	return keep(path, x)
}

// models is how the agent calls its model. The file with its token is for programs that
// take a key from a file.
func (x *agentLogin) models() (m coding.Models) {
	if x != nil && x.Models != "" {
		m.Local = x.Models
		m.Token, _ = codingFile(x.host, ".token") // it was found to read x
	}
	return m
}

// forget removes the login.
func (x *agentLogin) forget() error {
	if m := x.models(); m.Token != "" {
		_ = os.Remove(m.Token) // few have one
	}
	path, err := codingFile(x.host, ".json")
	if err != nil {
		return err
	}
	return os.Remove(path)
}

package main

import (
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
)

// agentLogin holds a coding agent's login and the settings changes made for it. Each agent has its
// own file next to the user's logins.
type agentLogin struct {
	login
	Name    string           `json:"name"` // token name and prefix of session IDs
	TokenID string           `json:"token_id,omitempty"`
	Changes []settingsChange `json:"changes,omitempty"`
	Models  string           `json:"models,omitempty"` // URL of quorate local, if model calls are proxied
	host    string           // name of the coding agent

	PrivatePrompts bool `json:"private_prompts,omitempty"` // the hook does not share prompts or answers
}

// settingsChange records a settings file that quorate connect modified.
type settingsChange struct {
	Path   string   `json:"path"`
	Backup string   `json:"backup,omitempty"` // copy of the original; empty if the file did not exist
	SHA256 string   `json:"sha256"`
	Made   []string `json:"made,omitempty"` // directories created, innermost first
}

// codingFile returns the path of a per-agent file in the user's configuration directory.
func codingFile(host, name string) (string, error) {
	path, err := loginsFile()
	return filepath.Join(filepath.Dir(path), "agents", host+name), err
}

// codingLogin returns a coding agent's saved login, or nil if there is none.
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
	return writePrivateJSON(path, x)
}

// models returns the agent's model proxy settings. The token file is for agents that read their API
// key from a file.
func (x *agentLogin) models() (m coding.Models) {
	if x != nil && x.Models != "" {
		m.Local = x.Models
		m.Token, _ = codingFile(x.host, ".token") // cannot fail: x was read from the same directory
	}
	return m
}

// forget deletes the login's files.
func (x *agentLogin) forget() error {
	if m := x.models(); m.Token != "" {
		_ = os.Remove(m.Token) // may not exist
	}
	path, err := codingFile(x.host, ".json")
	if err != nil {
		return err
	}
	return os.Remove(path)
}

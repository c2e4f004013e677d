package workspace

import (
	"encoding/json"
	"net/url"
	"path"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// Action is the action of a session task, which represents the work of one coding agent session.
const Action = "continue"

// Header is the HTTP header in which a local MCP relay sends its [Workspace].
const Header = "X-Quorate-Workspace"

// Workspace identifies a working tree. The zero value means that it is unknown.
type Workspace struct {
	Repository string `json:"repository"`     // see repopath.Repository
	Tree       string `json:"tree,omitempty"` // HOST:PATH
	Task       string `json:"-"`              // the task that a runner holds for the agent; only in [Header]
}

type envelope struct {
	Workspace Workspace `json:"workspace"`
}

// JSON encodes w as a manifest's metadata or a task's input. It returns nil if w is unknown.
func (w Workspace) JSON() json.RawMessage {
	if w.Repository == "" {
		return nil
	}
	b, _ := json.Marshal(envelope{w}) // strings always encode
	return b
}

// Of decodes a manifest's metadata or a task's input.
func Of(raw json.RawMessage) Workspace {
	var e envelope
	if json.Unmarshal(raw, &e) != nil { // both may have any shape
		return Workspace{}
	}
	return e.Workspace
}

// Encode returns the value of [Header].
func (w Workspace) Encode() string {
	return url.Values{"repository": {w.Repository}, "tree": {w.Tree}, "task": {w.Task}}.Encode()
}

// Decode parses the value of [Header]. It ignores malformed fields.
func Decode(header string) Workspace {
	v, _ := url.ParseQuery(header)
	return Workspace{Repository: v.Get("repository"), Tree: v.Get("tree"), Task: v.Get("task")}
}

// Admits reports whether an agent in w may be given t without being named as its receiver. It is false
// only for a session task of another repository. Tasks of earlier releases name their repository only by
// its last path element, in their target.
func (w Workspace) Admits(t *api.Task) bool {
	if w.Repository == "" || t.Action != Action {
		return true
	}
	if of := Of(t.Input).Repository; of != "" {
		return of == w.Repository
	}
	name, _, _ := strings.Cut(t.Target, "/")
	return name == path.Base(w.Repository)
}

package streams

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// privateMembers is the member of a step's value that lists the members that a ticket must not read.
const privateMembers = "!private"

// privateStep matches the names of the steps in which the SDKs save a tool's state, or a part of it.
var privateStep = regexp.MustCompile(`(?s)(^|/)(tool/.*/!context(~\d+)?|!part/[^/]+)$`)

// toolNodeStep matches the names of the calls of a Python ToolNode, and of the parts of their results. A worker of
// version 0.5 marks neither. Up to that version, the parts of a graph's own result have the same names.
var toolNodeStep = regexp.MustCompile(
	`(?s)(^|/)graph\.(invoke|stream):[0-9a-f]{16}(~\d+)?/(tool/[\w-]*@[0-9a-f]{20}|(.*/)?!part:[0-9a-f]{16})$`)

// ForTicket returns the event without the state that a framework adapter has saved in its step.
//
// The node that serves the ticket calls it, because the replica that has computed the event may run an older release.
func (e Event) ForTicket() Event {
	if e.Type != api.StreamEventStep || !bytes.ContainsAny(e.Data, "!@") { // every rule needs one of these characters
		return e
	}
	step := membersOf(e.Data)
	var name string
	if step["value"] == nil || json.Unmarshal(step["name"], &name) != nil {
		return e
	}
	value, changed := publicValue(name, step["value"])
	if changed {
		step["value"] = value
		e.Data = encodeLine(step)
	}
	return e
}

// publicValue returns the part of a step's value that a ticket may read, and whether that differs from the value.
func publicValue(name string, value json.RawMessage) (json.RawMessage, bool) {
	if privateStep.MatchString(name) || toolNodeStep.MatchString(name) {
		return json.RawMessage(`""`), true // a reader that joins the parts of a large value thus skips this one
	}
	var paths []string
	if json.Unmarshal(membersOf(value)[privateMembers], &paths) != nil || len(paths) == 0 {
		return value, false
	}
	return without(value, append(paths, privateMembers), maxPrivateDepth), true
}

// maxPrivateDepth limits the work for one value. A longer path removes the whole member at that depth.
const maxPrivateDepth = 4

// without removes the members at the given paths from a value. A dot in a path descends into an object.
func without(value json.RawMessage, paths []string, depth int) json.RawMessage {
	members := membersOf(value)
	if members == nil {
		return value
	}
	inner := map[string][]string{}
	for _, path := range paths {
		if name, rest, descends := strings.Cut(path, "."); descends && depth > 1 {
			inner[name] = append(inner[name], rest)
		} else {
			delete(members, name)
		}
	}
	for name, rest := range inner {
		if member, ok := members[name]; ok {
			members[name] = without(member, rest, depth-1)
		}
	}
	return encodeLine(members)
}

// membersOf returns nil unless the value is an object.
func membersOf(value json.RawMessage) map[string]json.RawMessage {
	var members map[string]json.RawMessage
	if json.Unmarshal(value, &members) != nil {
		return nil
	}
	return members
}

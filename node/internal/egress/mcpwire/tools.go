package mcpwire

import (
	"encoding/json"
	"slices"
)

// HideTools removes tools from a response to tools/list. It returns the new response on one line, or message and false
// if there is nothing to remove.
func HideTools(message []byte, hidden func(tool string) bool) ([]byte, bool) {
	members, _ := objectOf(message)
	list, _ := objectOf(members["result"])
	var tools []json.RawMessage
	if json.Unmarshal(list["tools"], &tools) != nil {
		return message, false
	}
	kept := slices.DeleteFunc(tools, func(tool json.RawMessage) bool {
		fields, _ := objectOf(tool)
		name, ok := stringOf(fields["name"])
		return ok && hidden(name)
	})
	if len(kept) == len(tools) {
		return message, false
	}
	if list["cacheScope"] != nil { // another caller may have other rules
		list["cacheScope"] = json.RawMessage(`"private"`)
	}
	// Encoding cannot fail, because every value was just decoded.
	list["tools"], _ = json.Marshal(kept)
	members["result"], _ = json.Marshal(list)
	message, _ = json.Marshal(members)
	return message, true
}

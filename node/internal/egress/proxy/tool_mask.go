package proxy

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
)

const maskedValue = "(masked)"

// maskArguments replaces the members with the given names, at any depth and in any case. It returns nil if there is none.
// It passes each value that it replaces to note.
func maskArguments(arguments json.RawMessage, names []string, note func(any)) (json.RawMessage, error) {
	if len(names) == 0 {
		return nil, nil
	}
	var value any
	decoder := json.NewDecoder(bytes.NewReader(arguments))
	decoder.UseNumber()
	if err := decoder.Decode(&value); err != nil || !maskMembers(value, names, note) {
		return nil, err
	}
	var masked bytes.Buffer
	encoder := json.NewEncoder(&masked)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return bytes.TrimSpace(masked.Bytes()), err
}

func maskMembers(value any, names []string, note func(any)) (found bool) {
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			found = maskMembers(item, names, note) || found
		}
	case map[string]any:
		for key, member := range value {
			if slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, key) }) {
				note(member)
				value[key] = maskedValue
				found = true
			} else if maskMembers(member, names, note) {
				found = true
			}
		}
	}
	return found
}

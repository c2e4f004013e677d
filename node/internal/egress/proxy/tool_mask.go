package proxy

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
)

const maskedValue = "(masked)"

// maskArguments replaces the members with the given names, at any depth and in any case. It returns nil if there is none.
func maskArguments(arguments json.RawMessage, names []string) (json.RawMessage, error) {
	if len(names) == 0 {
		return nil, nil
	}
	var value any
	decoder := json.NewDecoder(bytes.NewReader(arguments))
	decoder.UseNumber()
	if err := decoder.Decode(&value); err != nil || !maskMembers(value, names) {
		return nil, err
	}
	var masked bytes.Buffer
	encoder := json.NewEncoder(&masked)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return bytes.TrimSpace(masked.Bytes()), err
}

func maskMembers(value any, names []string) (found bool) {
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			found = maskMembers(item, names) || found
		}
	case map[string]any:
		for key, member := range value {
			if slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, key) }) {
				value[key] = maskedValue
				found = true
			} else if maskMembers(member, names) {
				found = true
			}
		}
	}
	return found
}

package spec

import "encoding/json"

// ProgressText returns a progress report as text for a person or a model, or "" if it says nothing. For an object, that is
// its message if it has one, and otherwise its JSON.
func ProgressText(progress json.RawMessage) string {
	var s string
	if len(progress) == 0 || json.Unmarshal(progress, &s) == nil { // includes null
		return s
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(progress, &fields) == nil {
		if len(fields) == 0 || len(fields) == 1 && string(fields["input_required"]) == `""` {
			return ""
		}
		if _, remote := fields["state"]; remote && json.Unmarshal(fields["says"], &s) == nil { // a remote agent's status, which may have no text
			return s
		}
		if json.Unmarshal(fields["message"], &s) == nil && s != "" {
			return s
		}
	}
	return string(progress)
}

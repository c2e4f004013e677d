package mcpwire

import (
	"bytes"
	"encoding/json"
)

// EditError applies edit to the texts of a tool error or a JSON-RPC error, and to the numbers in its data. It returns the
// new message on one line, or message and false if it is no error or nothing has changed.
func EditError(message []byte, edit func(string) string) ([]byte, bool) {
	members, _ := objectOf(message)
	part := "error"
	fields, isError := objectOf(members[part])
	if !isError {
		part = "result"
		fields, _ = objectOf(members[part])
		isError = string(fields["isError"]) == "true"
	}
	if !isError {
		return message, false
	}
	editor := errorEditor{edit: edit}
	for _, name := range []string{"message", "data", "content", "structuredContent"} {
		var value any
		decoder := json.NewDecoder(bytes.NewReader(fields[name]))
		decoder.UseNumber()
		if decoder.Decode(&value) != nil { // the member is absent
			continue
		}
		if name == "content" {
			editor.editBlocks(value)
		} else {
			value = editor.editData(value)
		}
		fields[name], _ = json.Marshal(value) // cannot fail, here and below, because every value was just decoded
	}
	if !editor.changed {
		return message, false
	}
	members[part], _ = json.Marshal(fields)
	message, _ = json.Marshal(members)
	return message, true
}

type errorEditor struct {
	edit    func(string) string
	changed bool
}

// editBlocks edits only the text of content blocks, because clients validate their other members.
func (e *errorEditor) editBlocks(value any) {
	switch value := value.(type) {
	case []any:
		for _, block := range value {
			e.editBlocks(block)
		}
	case map[string]any:
		if text, ok := value["text"]; ok {
			value["text"] = e.editData(text)
		}
		e.editBlocks(value["resource"])
	}
}

func (e *errorEditor) editData(value any) any {
	var text string
	switch value := value.(type) {
	case []any:
		for i, item := range value {
			value[i] = e.editData(item)
		}
	case map[string]any:
		for key, member := range value {
			value[key] = e.editData(member)
		}
	case json.Number:
		text = value.String()
	case string:
		text = value
	}
	if edited := e.edit(text); edited != text {
		e.changed = true
		return edited
	}
	return value
}

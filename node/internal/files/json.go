package files

import (
	"encoding/json"
	"fmt"
)

// ReadJSON decodes a JSON file into v. A missing file leaves v unchanged and is not an error.
func (f FS) ReadJSON(path string, v any) error {
	there, err := f.Exists(path)
	if err != nil || !there {
		return err
	}
	b, err := f.Read(path)
	if err == nil {
		err = json.Unmarshal(b, v)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// WriteJSON replaces a file with the JSON encoding of v.
func (f FS) WriteJSON(path string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return f.Replace(path, b)
}

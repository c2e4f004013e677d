package execagent

import (
	"encoding/json"
	"errors"
	"iter"
	"os"
	"path/filepath"
	"strings"
)

// originalSuffix follows the name of an outcome's file in that of its original, which is JSON.
const originalSuffix = ".stdout"

// saveOriginal writes an original, which stays until its outcome is reported.
func (s *spool) saveOriginal(o original) {
	path := s.path(o.TaskID, o.Epoch) + originalSuffix
	b, _ := json.Marshal(o) // plain fields
	err := os.WriteFile(path, b, 0o600)
	if err == nil {
		err = s.syncSoon(path)
	}
	if err != nil {
		s.log.Warn("cannot save the command's exact output; a restart may lose it", "layer", "L1", "task", o.TaskID, "error", err)
	}
}

// originals yields the saved originals. It deletes those that are damaged or have no outcome.
func (s *spool) originals() iter.Seq[original] {
	return func(yield func(original) bool) {
		entries, _ := os.ReadDir(s.dir) // Load logs the error
		for _, e := range entries {
			path := filepath.Join(s.dir, e.Name())
			outcome, isOriginal := strings.CutSuffix(path, originalSuffix)
			if !isOriginal {
				continue
			}
			var o original
			b, readErr := os.ReadFile(path)
			_, statErr := os.Stat(outcome)
			if errors.Join(readErr, statErr, json.Unmarshal(b, &o)) != nil {
				_ = os.Remove(path) // the next start tries again
			} else if !yield(o) {
				return
			}
		}
	}
}

package driver

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	acp "github.com/coder/acp-go-sdk"
)

// permit answers a permission request. It never selects an "always" option, which an agent may save
// in the user's settings.
func (s *acpTurn) permit(params json.RawMessage) (any, *acp.RequestError) {
	var q acp.RequestPermissionRequest
	if err := json.Unmarshal(params, &q); err != nil {
		s.deny("A permission request is invalid: " + shortLine(err.Error()))
		return nil, acp.NewInvalidParams(err.Error())
	}
	cancelled := acp.RequestPermissionResponse{Outcome: acp.NewRequestPermissionOutcomeCancelled()}
	if !s.prompted || s.stopped() {
		return cancelled, nil
	}
	option := func(kind acp.PermissionOptionKind) int {
		return slices.IndexFunc(q.Options, func(o acp.PermissionOption) bool { return o.Kind == kind })
	}
	s.worked, s.messageOver = true, true
	c, chosen := s.merge(q.ToolCall), option(acp.PermissionOptionKindAllowOnce)
	why := s.objection(c)
	if why == "" && chosen < 0 {
		why = "the agent offers no way to allow it once"
	}
	if why == "" {
		s.show(c)
	} else {
		s.deny(s.describe(c) + " (" + why + ")")
		delete(s.calls, q.ToolCall.ToolCallId)
		if chosen = option(acp.PermissionOptionKindRejectOnce); chosen < 0 {
			return cancelled, nil
		}
	}
	return acp.RequestPermissionResponse{Outcome: acp.NewRequestPermissionOutcomeSelected(q.Options[chosen].OptionId)}, nil
}

func (s *acpTurn) deny(line string) {
	s.messageLog.flush()
	s.events.log("Denied: " + line)
	if len(s.denied) < maxDenials && !slices.Contains(s.denied, line) {
		s.denied = append(s.denied, line)
	}
}

// objection returns why a tool call is not allowed, or "". It must agree with acpAgent.Permissions.
func (s *acpTurn) objection(c *acpCall) string {
	switch c.kind {
	case acp.ToolKindRead, acp.ToolKindSearch, acp.ToolKindThink:
		return ""
	case acp.ToolKindExecute, acp.ToolKindEdit, acp.ToolKindDelete, acp.ToolKindMove:
	default:
		return "not a read, an edit or a command"
	}
	switch {
	case s.Review:
		return "a review may only read"
	case c.kind == acp.ToolKindExecute:
	case len(c.paths) == 0:
		return "the request names no file"
	case slices.ContainsFunc(c.paths, func(path string) bool { return !insideWorktree(s.Dir, path) }):
		return "outside the worktree's files"
	}
	return ""
}

// toolCallPaths returns the paths that a tool call names.
func toolCallPaths(u acp.ToolCallUpdate) (paths []string) {
	locations, _ := u.Locations.Value()
	for _, l := range locations {
		paths = append(paths, l.Path)
	}
	content, _ := u.Content.Value()
	for _, c := range content {
		if c.Diff != nil {
			paths = append(paths, c.Diff.Path)
		}
	}
	var input map[string]json.RawMessage
	if raw, _ := u.RawInput.Value(); json.Unmarshal(raw, &input) == nil {
		for _, key := range []string{"path", "file_path", "filePath", "source", "destination"} {
			if path := ""; json.Unmarshal(input[key], &path) == nil && path != "" {
				paths = append(paths, path)
			}
		}
	}
	return uniqueStrings(paths)
}

// uniqueStrings sorts a list and removes its duplicates.
func uniqueStrings(list []string) []string {
	slices.Sort(list)
	return slices.Compact(list)
}

// insideWorktree reports whether writing to path changes a file of the worktree dir, other than .git.
func insideWorktree(dir, path string) bool {
	root, err := filepath.EvalSymlinks(dir)
	if err != nil || path == "" || path == "~" || strings.HasPrefix(path, "~/") || strings.Contains(path, "://") {
		return false
	}
	if !filepath.IsAbs(path) {
		path = dir + string(filepath.Separator) + path
	}
	// The system resolves "link/.." after the link, but many programs remove it first.
	for _, p := range []string{path, filepath.Clean(path)} {
		resolved, ok := resolveNewFile(p)
		rel, err := filepath.Rel(root, resolved)
		if !ok || err != nil || rel == "." || !filepath.IsLocal(rel) ||
			slices.ContainsFunc(strings.Split(filepath.ToSlash(rel), "/"), func(name string) bool { return strings.EqualFold(name, ".git") }) {
			return false
		}
	}
	return true
}

// resolveNewFile resolves the links in a path whose end need not exist. It fails at a dangling link.
func resolveNewFile(path string) (resolved string, ok bool) {
	for missing := ""; ; {
		resolved, err := filepath.EvalSymlinks(path)
		if err == nil {
			return filepath.Join(resolved, missing), true
		}
		path = strings.TrimRight(path, string(filepath.Separator))
		parent, name := filepath.Split(path)
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) || name == ".." || name == "" {
			return "", false
		}
		path, missing = parent, filepath.Join(name, missing)
	}
}

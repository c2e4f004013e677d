package coding

import (
	"path/filepath"
	"slices"
	"strings"
)

// HookFiles returns the settings files from which an agent that works in dir may load hooks: the user's, and
// those of dir and its parents. An agent can run the hook once for each of them.
func HookFiles(agent, home, dir string) (paths []string) {
	for _, a := range Agents {
		if a.Name != agent && (agent != Cursor || a.Name != ClaudeCode) { // Cursor also loads Claude Code's hooks
			continue
		}
		if i := slices.IndexFunc(a.home, isHook); i >= 0 {
			paths = append(paths, resolveHome(home, a.home[i].file))
		}
		i := slices.IndexFunc(a.project, isHook)
		for at := filepath.Clean(dir); i >= 0 && at != filepath.Dir(at); at = filepath.Dir(at) {
			paths = append(paths, filepath.Join(at, a.project[i].file))
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

func isHook(e entry) bool { return e.list }

// RunsHook reports whether the text of a settings file registers the hook.
func RunsHook(text []byte) bool { return strings.Contains(string(text), hookMark) }

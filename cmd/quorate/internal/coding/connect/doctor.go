package connect

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/hook"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
)

// CheckSettings returns doctor warnings about connected agents whose settings lack the MCP server or hooks.
func CheckSettings() (list []api.DoctorCheck) {
	warn := func(detail, hint string) {
		list = append(list, api.DoctorCheck{Layer: 2, Name: "coding agents", Status: "warn", Detail: detail, Hint: hint})
	}
	home, _ := os.UserHomeDir() // without one, only the files of projects are checked
	for _, a := range coding.Agents {
		x := logins.OfAgent(a.Name)
		if x == nil {
			continue
		}
		again := "run `quorate connect " + a.Name + "` again"
		paths, personal := neededFiles(a, x, home)
		if personal && a.MissingDependency(home) {
			warn(a.Title+" has no hooks yet, so its edits and commands are not checked", "run it once, then "+again)
		}
		again += "; add --project for a project's settings"
		for _, path := range paths {
			text, _ := readSettings(path) // checkFile reports the error
			f, _ := settingsFile(a, home, path, coding.Models{})
			if missing := a.MissingEvents(path, text); len(missing) > 0 {
				warn(fmt.Sprintf("%s has no hook for %s, so the outcomes of approved commands may stay unknown", path, strings.Join(missing, ", ")), again)
			} else if err := checkFile(f); err != nil {
				warn(fmt.Sprintf("%s is not fully connected: %s: %v", a.Title, path, err), again)
			} else if a.Name == coding.Codex && trustsOnlyOldHooks(path) {
				warn("Codex does not yet trust the PostToolUse hook in "+path, "run /hooks in Codex to trust it")
			}
		}
	}
	return list
}

// neededFiles returns the settings files of a connected agent, and whether the user's own are among them.
func neededFiles(a *coding.Agent, x *logins.Agent, home string) (paths []string, personal bool) {
	paths = slices.Clone(x.Files)
	for _, c := range x.Changes {
		paths = append(paths, c.Path)
	}
	own := a.Files(home, "", "quorate", coding.Models{})
	personal = slices.ContainsFunc(own, func(f coding.File) bool {
		// Earlier releases skipped links, and recorded only the files that they changed.
		return slices.Contains(paths, f.Path) || len(paths) == 0 && (isLink(f.Path) || isLink(filepath.Dir(f.Path)))
	})
	paths = slices.DeleteFunc(paths, func(path string) bool {
		_, err := os.Lstat(filepath.Dir(path))
		return err != nil // the user has deleted the project
	})
	if personal {
		for _, f := range own {
			paths = append(paths, f.Path)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths), personal
}

// checkFile returns an error unless the file has the entries that every version of its agent supports.
func checkFile(f coding.File) error {
	text, err := readSettings(f.Path)
	f = f.For("0")
	return cmp.Or(err, f.Check(text))
}

// trustsOnlyOldHooks reports whether Codex trusts the hook before tool calls, but not the one after them.
func trustsOnlyOldHooks(path string) bool {
	config, err := os.ReadFile(filepath.Join(filepath.Dir(path), "config.toml"))
	return err == nil && strings.Contains(string(config), path+":pre_tool_use:") && !strings.Contains(string(config), path+":post_tool_use:")
}

// rulesTimeout limits RefreshRules. The next session start repeats a refresh that failed.
const rulesTimeout = 5 * time.Second

// RefreshRules updates what the hooks of the user's connected agents remember about their fleets' rules.
func RefreshRules(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, rulesTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, x := range logins.Agents() {
		all.Go(func() { hook.RefreshRules(ctx, x) })
	}
	all.Wait()
}

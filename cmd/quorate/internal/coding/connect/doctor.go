package connect

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/hook"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
)

// CheckSettings returns doctor warnings about agents that do not send all events to the hook.
func CheckSettings() (list []api.DoctorCheck) {
	warn := func(detail, hint string) {
		list = append(list, api.DoctorCheck{Layer: 2, Name: "coding agents", Status: "warn", Detail: detail, Hint: hint})
	}
	for _, a := range coding.Agents {
		x := logins.OfAgent(a.Name)
		if x == nil {
			continue
		}
		for _, c := range x.Changes {
			text, err := os.ReadFile(c.Path)
			if err != nil {
				continue // the user has deleted the file or its project
			}
			if missing := a.MissingEvents(c.Path, text); len(missing) > 0 {
				warn(fmt.Sprintf("%s has no hook for %s, so the outcomes of approved commands may stay unknown", c.Path, strings.Join(missing, ", ")),
					"run `quorate connect "+a.Name+"` again; add --project for a project's settings")
			} else if a.Name == coding.Codex && trustsOnlyOldHooks(c.Path) {
				warn("Codex does not yet trust the PostToolUse hook in "+c.Path, "run /hooks in Codex to trust it")
			}
		}
	}
	return list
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

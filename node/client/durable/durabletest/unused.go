package durabletest

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable/internal/bridge"
)

const (
	outcomeForFunction = "a supplied outcome has replaced nothing, so its step has run the real function; " +
		"Supply replaces only children and effects, so mock the function instead"
	outcomeUnmatched = "a supplied outcome has replaced nothing; " +
		"name a child or an effect by its capability or its full step name, or remove the call of Supply"
)

var itemIndex = regexp.MustCompile(`/\d+$`)

// warnOfUnusedOutcomes logs each supplied name that matches no task, once. Until the test's work has ended, only the
// name of a function's step counts. A capability of the app never counts, because the test may take another branch.
func (c *cluster) warnOfUnusedOutcomes() {
	replaceable, functions := c.suppliableNames()
	for _, name := range slices.Sorted(maps.Keys(c.outcomes)) {
		if c.warned[name] || replaceable[name] {
			continue
		}
		if functions[name] {
			c.warn(outcomeForFunction, name)
		} else if c.hasEnded() && !c.hasHandler(name) {
			c.warn(outcomeUnmatched, name)
		}
	}
}

func (c *cluster) hasHandler(name string) bool {
	action, target, isCapability := strings.Cut(name, ":")
	return isCapability && bridge.Handler(c.app, action, target) != nil
}

func (c *cluster) warn(message, name string) {
	c.warned[name] = true
	bridge.Logger(c.app).Warn(message, "name", name)
}

// hasEnded reports whether an unused outcome is known to be useless. A key never ends, so it counts as ended
// between its runs, once a child has run its real handler.
func (c *cluster) hasEnded() bool {
	if c.root != nil {
		return c.root.finished()
	}
	return c.hasRunChild && !slices.ContainsFunc(c.tasks, func(t *task) bool { return t.keyed != nil && !t.finished() })
}

// suppliableNames returns the names of the tasks so far, with those of undos that have not run, and the names of
// the steps and maps that have run a function.
func (c *cluster) suppliableNames() (replaceable, functions map[string]bool) {
	replaceable = map[string]bool{}
	functions = map[string]bool{}
	for _, t := range c.tasks {
		replaceable[t.stepName] = true
		replaceable[t.capability()] = true
		for name, s := range t.steps {
			if s.spec != nil {
				replaceable[name] = true
				replaceable[s.spec.Action+":"+s.spec.Target] = true
			} else if s.Kind == api.StepValue || s.Kind == api.StepFile {
				functions[name] = true
				functions[itemIndex.ReplaceAllString(name, "")] = true
			}
		}
	}
	return replaceable, functions
}

package crew

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"mvdan.cc/sh/v3/shell"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

// MaxSlots limits the slots of one run.
const MaxSlots = 64

// The names of the agents of --command and --review-command.
const (
	commandName       = "command"
	reviewCommandName = "review-command"
)

// Roster holds the flags that choose a run's agents.
type Roster struct {
	Agents, ACP, Args, Review []string
	Command, ReviewCommand    string
}

var agentName = lazyregexp.New(`^[a-z][a-z0-9_-]{0,31}$`)

// Build returns the agents and the names of the reviewers. A flag that would have no effect is an error.
func (f Roster) Build(price driver.PriceFunc) (agents []Agent, reviewers []string, err error) {
	configs, custom, err := f.configs()
	if err != nil {
		return nil, nil, err
	}
	list := f.Agents
	if len(list) == 0 {
		list = slices.DeleteFunc(slices.Clone(custom), func(name string) bool { return slices.Contains(f.Review, name) && len(custom) > 1 })
	}
	if agents, err = parseSlots(list); err != nil {
		return nil, nil, err
	}
	uses := func(name string) bool {
		return slices.ContainsFunc(agents, func(a Agent) bool { return a.Name == name })
	}
	if f.Command != "" && !uses(commandName) && !slices.Contains(f.Review, commandName) {
		agents = append(agents, Agent{Name: commandName, Slots: 1})
	}
	if reviewers = slices.Clone(f.Review); f.ReviewCommand != "" {
		reviewers = append(reviewers, reviewCommandName)
	}
	for i, name := range reviewers {
		if slices.Contains(reviewers[:i], name) {
			return nil, nil, fmt.Errorf("--review names %s twice", name)
		} else if !uses(name) {
			agents = append(agents, Agent{Name: name})
		}
	}
	for name := range configs {
		if !uses(name) {
			return nil, nil, fmt.Errorf("the agent %s is configured but not used; name it in --agents or --review", name)
		}
	}
	for i := range agents {
		a, c := &agents[i], configs[agents[i].Name]
		if c.Name, c.Price = a.Name, price; c.Command == "" && c.ACP == "" && !slices.Contains(driver.Builtin(), a.Name) {
			return nil, nil, fmt.Errorf("unknown agent %q; use %s, or define one with --command or --acp", a.Name, strings.Join(driver.Builtin(), ", "))
		}
		if a.Driver, err = driver.New(c); err != nil {
			return nil, nil, err
		}
		a.Metered = c.Command == "" && c.ACP == "" && (a.Name == "claude" || a.Name == "codex")
	}
	return agents, reviewers, nil
}

// configs returns the agents that flags configure, and the names of those that --command and --acp define.
func (f Roster) configs() (configs map[string]driver.Config, custom []string, err error) {
	configs = map[string]driver.Config{}
	if f.Command != "" {
		configs[commandName], custom = driver.Config{Command: f.Command}, []string{commandName}
	}
	if f.ReviewCommand != "" {
		configs[reviewCommandName] = driver.Config{Command: f.ReviewCommand}
	}
	for _, s := range f.ACP {
		name, line, _ := strings.Cut(s, "=")
		if _, taken := configs[name]; taken || !agentName().MatchString(name) || strings.TrimSpace(line) == "" {
			return nil, nil, fmt.Errorf("--acp %q: use NAME=CMD, with a new name of lowercase letters, digits and hyphens", s)
		}
		configs[name], custom = driver.Config{ACP: line}, append(custom, name)
	}
	for _, s := range f.Args {
		name, line, _ := strings.Cut(s, "=")
		args, err := shell.Fields(line, nil)
		if err != nil || len(args) == 0 {
			return nil, nil, fmt.Errorf("--agent-args %q: use NAME=ARGS, with the arguments quoted as in a shell", s)
		}
		c := configs[name]
		c.Args = append(c.Args, args...)
		configs[name] = c
	}
	return configs, custom, nil
}

// parseSlots parses the values of --agents. A bare name has one slot, and a bare number belongs to --command.
func parseSlots(list []string) (agents []Agent, err error) {
	total := 0
	for _, s := range list {
		name, count, found := strings.Cut(s, "=")
		if _, err := strconv.Atoi(s); err == nil {
			name, count = commandName, s
		} else if !found {
			count = "1"
		}
		n, err := strconv.Atoi(count)
		if total += n; err != nil || n < 1 || n > MaxSlots || total > MaxSlots {
			return nil, fmt.Errorf("--agents %q: use NAME=SLOTS, with 1 to %d slots in total", s, MaxSlots)
		}
		if slices.ContainsFunc(agents, func(a Agent) bool { return a.Name == name }) {
			return nil, fmt.Errorf("--agents names %s twice", name)
		}
		agents = append(agents, Agent{Name: name, Slots: n})
	}
	if total == 0 {
		return nil, errors.New("no agent is given; use --agents, as in --agents claude=2, or --command")
	}
	return agents, nil
}

// ParseUntil parses the value of --until: the next such local time, a duration or an RFC 3339 time.
func ParseUntil(s string, now time.Time) (time.Time, error) {
	if s == "" {
		return time.Time{}, nil
	}
	for _, layout := range []string{"15:04", "15:04:05"} {
		if t, err := time.Parse(layout, s); err == nil {
			day := now.Day()
			if t.Format(time.TimeOnly) <= now.Format(time.TimeOnly) {
				day++
			}
			return time.Date(now.Year(), now.Month(), day, t.Hour(), t.Minute(), t.Second(), 0, now.Location()), nil
		}
	}
	if d, err := time.ParseDuration(s); err == nil && d > 0 {
		return now.Add(d), nil
	}
	if t, err := time.Parse(time.RFC3339, s); err == nil && t.After(now) {
		return t.In(now.Location()), nil
	}
	return time.Time{}, fmt.Errorf("--until %q: use a time such as 07:00, a duration such as 8h, or a future RFC 3339 time", s)
}

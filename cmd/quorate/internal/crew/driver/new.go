package driver

import (
	"fmt"
	"slices"
	"strings"
)

// Config selects an agent.
type Config struct {
	Name    string    // one of Builtin, unless Command or ACP is set
	Command string    // a shell line that reads the prompt from stdin
	ACP     string    // a shell line that starts an Agent Client Protocol server
	Args    []string  // the user's extra arguments; a permission argument replaces the default one
	Price   PriceFunc // nil if no prices are known
}

// Builtin returns the names of the built-in agents. Each is also the name of its program.
func Builtin() []string { return []string{"claude", "codex", "gemini", "opencode"} }

// New returns the driver for an agent. It starts no process.
func New(c Config) (Driver, error) {
	switch {
	case c.Command != "" && c.ACP != "":
		return nil, fmt.Errorf("agent %q has both a command and an ACP server; give one of them", c.Name)
	case c.Command != "":
		return newCommand(c)
	case c.ACP == "" && !slices.Contains(Builtin(), c.Name):
		return nil, fmt.Errorf("unknown agent %q; use one of %s, or --acp NAME=CMD, or --command CMD", c.Name, strings.Join(Builtin(), ", "))
	case c.ACP == "" && c.Name == "claude":
		return newClaude(c)
	case c.ACP == "" && c.Name == "codex":
		return newCodex(c)
	}
	return newACP(c)
}

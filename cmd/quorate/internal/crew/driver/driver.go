package driver

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Driver runs one kind of coding agent. It is safe for concurrent use.
type Driver interface {
	// Check verifies that the agent is installed, logged in and able to edit files in dir. It makes no
	// model call. Its error names the remedy.
	Check(ctx context.Context, dir string, env []string) error
	// Permissions describes in one line what the agent may do during a turn or a review, with the
	// exact arguments that grant it.
	Permissions(review bool) string
	// Run runs one turn. It returns after all of the turn's processes have exited, also if ctx ends.
	// The outcome is then Failed, with the conversation and the usage so far.
	Run(ctx context.Context, t Turn) Outcome
	// Interactive returns the command line that resumes a conversation in a terminal, or nil.
	Interactive(conversation string) []string
}

// Turn is one prompt and the work that follows it.
type Turn struct {
	Dir          string   // the worktree, which is the same for all turns of a conversation
	Env          []string // the whole environment
	Prompt       string
	Conversation string        // the conversation to resume; empty starts one
	Meter        string        // Usage.Meter from the conversation's previous turn
	Review       bool          // the agent should only read
	MaxUSD       float64       // passed to agents that can stop themselves; 0 means no cap
	Silence      time.Duration // the turn fails after this long without output; 0 means no limit
	// Observe receives the turn's events one at a time, and must not block.
	Observe func(Event)
}

// Event is news from a running turn. Zero fields are unchanged.
type Event struct {
	Conversation string // sent as soon as it is known
	Activity     string // one line about a tool call, such as "Edit src/cart.js"
	Log          string // text for the task's log
	Usage        *Usage // sent after each model response, if the agent reports it
}

// Usage is the cost of a turn so far, without earlier turns of its conversation.
type Usage struct {
	USD   float64
	Known bool   // USD covers all of the turn's model calls so far
	Meter string // the driver's own totals for the conversation, for agents that report cumulative figures
}

// Status says how a turn ended.
type Status int

// The ways in which a turn ends.
const (
	Failed       Status = iota // a crash, an error, silence or an unrecognized ending
	Finished                   // the agent ended its turn normally
	Limited                    // the account reached a usage or rate limit
	Capped                     // the agent stopped at Turn.MaxUSD
	Unauthorized               // the login or API key is missing or was rejected
	Forgotten                  // Turn.Conversation cannot be resumed, and the prompt was not sent
)

// Outcome is the result of a turn.
type Outcome struct {
	Status       Status
	Conversation string
	Usage        Usage
	Message      string    // the agent's last message, at most MaxMessage bytes from its end
	Question     string    // a question that the agent tried to ask through a tool
	Denied       []string  // tool calls that the permissions did not allow, one line each
	Reason       string    // why the turn did not finish
	ResetsAt     time.Time // when a limit ends; zero if unknown
	// NoResponse means that the turn Failed before the model's first response. A --command program
	// reports it with exit code 69.
	NoResponse bool
	Cause      Cause // of a turn that Failed
}

// Cause is the kind of error that ended a turn. It comes from codes and event types, never from the error's text.
type Cause int

// The causes of a failed turn.
const (
	OtherError    Cause = iota // a crash, an exit code, silence or a rejected request
	RequestFailed              // a model request failed, and the agent gave no status
	Unavailable                // the provider is overloaded or down
)

// requestCause classifies a failed model request by its HTTP status, which is 0 if unknown.
func requestCause(status int) Cause {
	switch {
	case status >= http.StatusInternalServerError, status == http.StatusRequestTimeout:
		return Unavailable
	case status >= http.StatusBadRequest:
		return OtherError
	}
	return RequestFailed
}

// MaxMessage limits Outcome.Message.
const MaxMessage = 8 << 10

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

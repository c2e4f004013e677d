//go:build e2e

package backlog

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/chaos/internal/scriptmodel"
)

// standInModel names the variable with the URL at which stand-ins call the model.
const standInModel = "STAND_IN_MODEL"

type object = map[string]any

// A conversation is a stand-in's saved history. Like the real agents, a stand-in can resume it only in
// the directory where it began.
type conversation struct {
	scriptmodel.Request
	ID, Dir                   string
	InputTokens, OutputTokens int // of all turns
}

func conversationFile(id string) string { return filepath.Join(os.Getenv("HOME"), id+".json") }

func newConversation(agent string) *conversation {
	var id [16]byte
	rand.Read(id[:])
	c := &conversation{ID: fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])}
	c.Account = agent
	c.Dir, _ = os.Getwd() // exists, because the process was just started in it
	return c
}

// resume replaces c with a saved conversation, and reports whether it exists.
func (c *conversation) resume(id string) bool {
	var saved conversation
	b, err := os.ReadFile(conversationFile(id))
	if err != nil || json.Unmarshal(b, &saved) != nil || saved.Account != c.Account || saved.Dir != c.Dir {
		return false
	}
	*c = saved
	return true
}

func (c *conversation) add(role, text string) {
	c.Messages = append(c.Messages, scriptmodel.Message{Role: role, Text: text})
	b, err := json.Marshal(c)
	exitOn(errors.Join(err, os.WriteFile(conversationFile(c.ID), b, 0o600)))
}

func (c *conversation) usd() float64 { return price(c.Account, c.InputTokens, c.OutputTokens) }

// turn calls the model and runs its tools until a reply has no tool call, and returns that reply. It
// passes each billed reply to step, which returns whether the tool may run and whether to go on.
func (c *conversation) turn(prompt string, step func(scriptmodel.Reply) (allow, more bool)) scriptmodel.Reply {
	c.add(scriptmodel.User, prompt)
	for {
		reply := c.callModel()
		if reply.LimitSeconds > 0 {
			return reply
		}
		c.InputTokens, c.OutputTokens = c.InputTokens+reply.InputTokens, c.OutputTokens+reply.OutputTokens
		if reply.Text != "" {
			c.add(scriptmodel.Assistant, reply.Text)
		} else {
			c.add(scriptmodel.Call, reply.Shell+reply.Write)
		}
		allow, more := step(reply)
		switch {
		case reply.Text != "" || !more:
			return reply
		case allow:
			c.add(scriptmodel.Result, runTool(reply))
		default:
			c.add(scriptmodel.Result, "Permission denied.")
		}
	}
}

func (c *conversation) callModel() (reply scriptmodel.Reply) {
	body, err := json.Marshal(c.Request)
	exitOn(err)
	response, err := http.Post(os.Getenv(standInModel), "application/json", bytes.NewReader(body))
	exitOn(err)
	defer response.Body.Close()
	exitOn(json.NewDecoder(response.Body).Decode(&reply))
	return reply
}

func runTool(reply scriptmodel.Reply) string {
	if reply.Write != "" {
		return fmt.Sprint(os.WriteFile(reply.Write, []byte(reply.Content), 0o644))
	}
	cmd := exec.Command("sh", "-c", reply.Shell)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // as in the real agents, a command leaves the process group
	out, err := cmd.CombinedOutput()
	return fmt.Sprintln(string(out), err)
}

func emit(line object) { exitOn(json.NewEncoder(os.Stdout).Encode(line)) }

// option returns the value of a flag, written as one argument or as two.
func option(args []string, name string) string {
	for i, arg := range args {
		if value, ok := strings.CutPrefix(arg, name+"="); ok {
			return value
		}
		if arg == name && i+1 < len(args) {
			return args[i+1]
		}
	}
	return ""
}

// standardInput returns the prompt. It is empty if the runner was killed before it wrote it, and the real programs then
// exit without a model call.
func standardInput() string {
	b, err := io.ReadAll(os.Stdin)
	exitOn(err)
	if len(b) == 0 {
		exitOn(errors.New("no prompt on standard input"))
	}
	return string(b)
}

// claudeStandIn imitates `claude -p --output-format stream-json`. Its cost includes earlier turns.
func claudeStandIn(args []string) error {
	if !slices.Contains(args, "-p") {
		emit(object{"loggedIn": true, "authMethod": "api_key"})
		return nil
	}
	c := newConversation("claude")
	if id := option(args, "--session-id"); id != "" {
		c.ID = id
	}
	if id := option(args, "--resume"); id != "" && !c.resume(id) {
		reason := "No conversation found with session ID: " + id
		emit(object{"type": "result", "subtype": "error_during_execution", "is_error": true, "session_id": id, "total_cost_usd": 0,
			"errors": []string{reason}, "startup_failure_reason": "resume_target_not_found"})
		return errors.New(reason)
	}
	var budget float64
	fmt.Sscan(option(args, "--max-budget-usd"), &budget)
	before, denials := c.usd(), []object{}
	capped := func() bool { return budget > 0 && c.usd()-before >= budget }
	emit(object{"type": "system", "subtype": "init", "session_id": c.ID, "model": scriptmodel.ClaudeModel, "permissionMode": option(args, "--permission-mode")})
	last := c.turn(standardInput(), func(r scriptmodel.Reply) (allow, more bool) {
		block := object{"type": "text", "text": r.Text}
		if r.Shell != "" {
			block = object{"type": "tool_use", "name": "Bash", "input": object{"command": r.Shell}}
			allow = strings.Contains(option(args, "--allowedTools"), "Bash")
		} else if r.Write != "" {
			block = object{"type": "tool_use", "name": "Write", "input": object{"file_path": r.Write}}
			allow = option(args, "--permission-mode") == "acceptEdits"
		}
		if r.Text == "" && !allow {
			denials = append(denials, object{"tool_name": block["name"], "tool_input": block["input"]})
		}
		// As in the real stream, only a partial message has the final number of output tokens.
		emit(object{"type": "assistant", "session_id": c.ID, "message": object{"id": rand.Text(), "model": scriptmodel.ClaudeModel,
			"content": []object{block}, "usage": object{"input_tokens": r.InputTokens, "output_tokens": 1}}})
		if slices.Contains(args, "--include-partial-messages") {
			emit(object{"type": "stream_event", "event": object{"type": "message_delta", "usage": object{"output_tokens": r.OutputTokens}}})
		}
		return allow, !capped()
	})
	result := object{"type": "result", "subtype": "success", "is_error": false, "terminal_reason": "completed", "session_id": c.ID,
		"result": last.Text, "total_cost_usd": c.usd(), "permission_denials": denials}
	defer emit(result)
	switch {
	case last.LimitSeconds > 0:
		result["is_error"], result["terminal_reason"], result["api_error_status"] = true, "api_error", 429
		result["result"] = "You've hit your session limit"
		emit(object{"type": "rate_limit_event", "rate_limit_info": object{"status": "rejected", "resetsAt": time.Now().Unix() + int64(last.LimitSeconds)}})
		return errors.New("usage limit")
	case capped():
		result["is_error"], result["terminal_reason"], result["subtype"] = true, "budget_exhausted", "error_max_budget_usd"
		return errors.New("budget")
	}
	return nil
}

// codexStandIn imitates `codex exec --json`. It reports tokens, including those of earlier turns, and
// only if the turn completes.
func codexStandIn(args []string) error {
	if !slices.Contains(args, "--json") {
		fmt.Fprintln(os.Stderr, "Logged in using an API key")
		return nil
	}
	c := newConversation("codex")
	if i := slices.Index(args, "resume"); i >= 0 && !slices.ContainsFunc(args[i+1:], c.resume) {
		return errors.New("Error: thread/resume: thread/resume failed: no rollout found for thread id")
	}
	emit(object{"type": "thread.started", "thread_id": c.ID})
	emit(object{"type": "turn.started"})
	last := c.turn(standardInput(), func(r scriptmodel.Reply) (allow, more bool) {
		switch {
		case r.Shell != "":
			emit(object{"type": "item.started", "item": object{"type": "command_execution", "command": r.Shell, "status": "in_progress"}})
		case r.Write != "":
			emit(object{"type": "item.started", "item": object{"type": "file_change", "changes": []object{{"path": r.Write, "kind": "add"}}}})
		default:
			emit(object{"type": "item.completed", "item": object{"type": "agent_message", "text": r.Text}})
		}
		return strings.Contains(strings.Join(args, " "), "workspace-write"), true
	})
	if last.LimitSeconds > 0 {
		reset := time.Now().Add(time.Duration(last.LimitSeconds) * time.Second)
		message := "You’ve hit your usage limit. Upgrade to Pro or try again at " + reset.Format("Jan 2, 2006 3:04 PM") + "."
		emit(object{"type": "error", "message": message})
		emit(object{"type": "turn.failed", "error": object{"message": message}})
		return errors.New("usage limit")
	}
	emit(object{"type": "turn.completed", "usage": object{"input_tokens": c.InputTokens, "cached_input_tokens": 0, "output_tokens": c.OutputTokens}})
	return nil
}

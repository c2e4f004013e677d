package crew

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/chaos/internal/driver"
)

// agent is a coding agent that follows a script instead of a model.
type agent struct {
	vendor
	p         *workspace
	session   string
	me        string             // agent ID, assigned by the hook at session start
	seen      map[string]string  // file contents as last read
	tools     *sdk.ClientSession // MCP session; nil until first use
	url       string             // model URL
	key       string             // the agent's token
	responses []byte             // all responses from its model
}

// sendHookEvent sends an event to the hook, as the vendor's agent would. It returns the hook's denial
// reason, if any, and its added context.
func (a *agent) sendHookEvent(ctx context.Context, event string, more map[string]any) (denial, addedContext string, err error) {
	if !a.p.quorate {
		return "", "", nil
	}
	e := a.fields(a.p.home, a.session)
	e["session_id"], e["cwd"], e["hook_event_name"] = a.session, a.p.repo, event
	maps.Copy(e, more)
	in, err := json.Marshal(e)
	if err != nil {
		return "", "", fmt.Errorf("crew: %w", err)
	}
	// A real agent continues if no node responds. This one retries, so that the demo's outcome does
	// not depend on machine load.
	err = driver.Until(ctx, "the hook of "+a.title+" gets a response", func(context.Context) (bool, error) {
		cmd := a.p.command(ctx, nil, "quorate", "hook")
		cmd.Stdin = bytes.NewReader(in)
		out, stderr, err := runCommand(cmd)
		if err == nil && stderr != "" {
			err = errors.New(stderr)
		}
		if err == nil {
			denial, addedContext, err = parseHookResponse(out)
		}
		return err == nil, err
	})
	return denial, addedContext, err
}

var agentIDPattern = regexp.MustCompile(`You are (\S+) `)

// startSession starts the agent's session and reads its agent ID from the hook's response. The first agent
// gets no briefing, and learns its ID from its first tool call.
func (a *agent) startSession(ctx context.Context) error {
	_, addedContext, err := a.sendHookEvent(ctx, "SessionStart", map[string]any{"source": "startup"})
	if err != nil || !a.p.quorate {
		return err
	}
	if addedContext == "" {
		call := map[string]any{"tool_name": "mcp__quorate__release_files", "tool_input": map[string]any{"me": a.name}}
		if addedContext, _, err = a.sendHookEvent(ctx, a.tool, call); err != nil {
			return err
		}
	}
	m := agentIDPattern.FindStringSubmatch(addedContext)
	if m == nil {
		return fmt.Errorf("crew: the hook gave %s no agent ID: %q", a.title, addedContext)
	}
	a.me = m[1]
	return nil
}

// submitPrompt submits a user prompt and returns the context that the hook added.
func (a *agent) submitPrompt(ctx context.Context, prompt string) (addedContext string, err error) {
	if _, addedContext, err = a.sendHookEvent(ctx, a.prompt, map[string]any{"prompt": prompt}); err == nil {
		err = a.callModel(ctx, prompt+addedContext)
	}
	return addedContext, err
}

func (a *agent) readFile(file string) error {
	b, err := os.ReadFile(filepath.Join(a.p.repo, file))
	a.seen[file] = string(b)
	return err
}

// writeFunc appends a function to the agent's last-read copy of the file and writes the result, unless the
// hook denies the edit. After a denial, the next attempt rereads the file.
func (a *agent) writeFunc(ctx context.Context, file, function string) (denial string, err error) {
	if _, ok := a.seen[file]; !ok {
		if err := a.readFile(file); err != nil {
			return "", err
		}
	}
	line := "func " + function + "() {}\n"
	path := filepath.Join(a.p.repo, file)
	tool, input := a.edit(path, line)
	if denial, _, err = a.sendHookEvent(ctx, a.tool, map[string]any{"tool_name": tool, "tool_input": input}); denial != "" || err != nil {
		delete(a.seen, file)
		return denial, err
	}
	a.seen[file] += line
	return "", errors.Join(os.WriteFile(path, []byte(a.seen[file]), 0o644), a.callModel(ctx, a.seen[file]))
}

// writeWhenAllowed retries writeFunc until the hook allows the edit.
func (a *agent) writeWhenAllowed(ctx context.Context, file, function string) error {
	return driver.Until(ctx, a.title+" can edit "+file, func(context.Context) (bool, error) {
		denial, err := a.writeFunc(ctx, file, function)
		return denial == "", err
	})
}

// runShell executes a shell command, unless the hook denies it.
func (a *agent) runShell(ctx context.Context, command string) (denial string, err error) {
	call := map[string]any{"tool_name": a.shell, "tool_input": map[string]any{"command": command}}
	denial, _, err = a.sendHookEvent(ctx, a.tool, call)
	if denial != "" || err != nil {
		return denial, err
	}
	_, _, err = runCommand(a.p.command(ctx, []string{"GIT_AUTHOR_NAME=" + a.title, "GIT_COMMITTER_NAME=" + a.title}, "sh", "-c", command))
	if err == nil && a.name == "claude-code" { // the only agent that runs an approved command in the script
		call["tool_response"] = map[string]any{"stdout": "", "interrupted": false}
		_, _, err = a.sendHookEvent(ctx, "PostToolUse", call)
	}
	return "", err
}

// commitChanges commits all changes. If a hook rejects the commit because it includes other agents'
// files, the agent commits only its own files.
func (a *agent) commitChanges(ctx context.Context, message string, own ...string) (rejected bool, err error) {
	commit := fmt.Sprintf("git diff --quiet HEAD || git commit -q -m %q ", message)
	var exit *exitError
	denial, err := a.runShell(ctx, commit+"-a")
	if denial != "" || errors.As(err, &exit) && a.p.quorate {
		_, err = a.runShell(ctx, commit+strings.Join(own, " "))
		return true, err
	}
	return false, err
}

// useTool calls a Quorate MCP tool. Like a model, it retries once after a failure.
func (a *agent) useTool(ctx context.Context, tool string, args map[string]any) (out map[string]any, err error) {
	for range 2 {
		if out, err = a.call(ctx, tool, args); err == nil {
			return out, nil
		}
	}
	return nil, fmt.Errorf("crew: %s uses %s: %w", a.title, tool, err)
}

func (a *agent) call(ctx context.Context, tool string, args map[string]any) (map[string]any, error) {
	if a.tools == nil {
		var err error
		server := &sdk.CommandTransport{Command: a.p.command(ctx, nil, "quorate", "local", "--mcp", "--login", a.name)}
		if a.tools, err = sdk.NewClient(&sdk.Implementation{Name: a.name, Version: "1"}, nil).Connect(ctx, server, nil); err != nil {
			return nil, err
		}
	}
	r, err := a.tools.CallTool(ctx, &sdk.CallToolParams{Name: tool, Arguments: args})
	if err != nil {
		return nil, err
	}
	b, err := json.Marshal(r.StructuredContent)
	if err != nil {
		return nil, err
	}
	if r.IsError {
		return nil, errors.New(string(b))
	}
	var out map[string]any
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	return out, d.Decode(&out)
}

// endSession ends the session.
func (a *agent) endSession(ctx context.Context) error {
	_, _, err := a.sendHookEvent(ctx, "SessionEnd", map[string]any{"reason": "exit"})
	return err
}

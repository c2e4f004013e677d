package coding

import (
	"cmp"
	"encoding/json"
	"errors"
	"path/filepath"
	"strings"
)

// Kind is the type of a hook event.
type Kind int

// Event kinds. An event of kind Other needs no response.
const (
	Other   Kind = iota
	Start        // a session started
	Prompt       // the user submitted a prompt
	Edit         // the agent is about to edit files
	Command      // the agent is about to run a command
	Stop         // the agent finished its reply
	Limit        // the agent hit a rate or billing limit
	End          // the session ended

	AfterEdit    // an edit tool returned
	AfterCommand // a shell tool returned; its command may still be running
	SubagentStop // a subagent finished
	Tool         // the agent is about to call one of Quorate's MCP tools
)

// Event is a hook event, normalized across coding agents.
type Event struct {
	Agent   string // name from Agents
	Kind    Kind
	Session string
	Dir     string   // working directory
	Files   []string // files to edit, absolute or relative to Dir
	Command string   // shell command line; also set for an Edit that a shell command makes with a patch
	Text    string   // the user's prompt or the agent's reply
	name    string   // the agent's own name for the event

	CommandDir string  // directory in which Command runs; Dir unless the tool call names another
	Call       string  // ID of the tool call; empty if the agent sends none
	Background bool    // the tool call returns without waiting for Command
	Outcome    Outcome // observed result of Command, for AfterCommand
	Subagent   string  // ID of the subagent that made the call; empty for the main conversation
	Transcript string  // path of the conversation's transcript, if any
	Me         string  // the agent ID that the model passes to an MCP tool, for Tool
	Source     string  // why the session started: startup, resume, clear, compact or fork
	Quit       bool    // the user ended the session, for End
}

// rawEvent is the union of the relevant fields of all agents' event formats.
type rawEvent struct {
	Host          string          `json:"host"` // set by Quorate's plugins
	Event         string          `json:"hook_event_name"`
	Session       string          `json:"session_id"`
	Dir           string          `json:"cwd"`
	Tool          string          `json:"tool_name"`
	Input         json.RawMessage `json:"tool_input"`
	Prompt        string          `json:"prompt"`
	Last          string          `json:"last_assistant_message"`
	Failure       string          `json:"error"`
	Response      string          `json:"prompt_response"`
	Turn          string          `json:"turn_id"`
	PromptID      string          `json:"prompt_id"`
	Model         string          `json:"model"`
	Mode          string          `json:"permission_mode"`
	Timestamp     json.RawMessage `json:"timestamp"`
	Transcript    string          `json:"transcript_path"`
	Conversation  string          `json:"conversation_id"`
	CursorVersion string          `json:"cursor_version"`
	Roots         []string        `json:"workspace_roots"`
	Call          string          `json:"tool_use_id"`
	Subagent      string          `json:"agent_id"`
	Source        string          `json:"source"`
	Reason        string          `json:"reason"`
	Result        json.RawMessage `json:"tool_response"`
	CursorResult  json.RawMessage `json:"tool_output"`

	AgyCall *struct {
		Name string          `json:"name"`
		Args json.RawMessage `json:"args"`
	} `json:"toolCall"`
	AgyConversation string   `json:"conversationId"`
	AgyRoots        []string `json:"workspacePaths"`
}

// kinds maps event names to kinds for all agents except Antigravity.
var kinds = map[string]Kind{
	"SessionStart": Start, "sessionStart": Start,
	"UserPromptSubmit": Prompt, "BeforeAgent": Prompt,
	"PreToolUse": Edit, "BeforeTool": Edit, "preToolUse": Edit, // or Command, depending on the tool
	"PostToolUse": AfterEdit, "AfterTool": AfterEdit, "postToolUse": AfterEdit, // or AfterCommand
	"PostToolUseFailure": AfterEdit, "postToolUseFailure": AfterEdit,
	"Stop": Stop, "AfterAgent": Stop,
	"SubagentStop": SubagentStop,
	"StopFailure":  Limit, // or Other, depending on the error
	"SessionEnd":   End, "sessionEnd": End,
}

// after maps the kind of a tool call to the kind of the event that follows it.
var after = map[Kind]Kind{Edit: AfterEdit, Command: AfterCommand}

// shells and editors list the tools that run commands and edit files.
var (
	shells  = map[string]bool{"Bash": true, "Shell": true, "shell": true, "exec_command": true, "run_shell_command": true, "run_command": true, "bash": true}
	editors = map[string]bool{
		"Edit": true, "Write": true, "MultiEdit": true, "NotebookEdit": true, // Claude Code
		"apply_patch": true,                  // Codex
		"write_file":  true, "replace": true, // Gemini CLI
		"edit": true, "write": true, "multiedit": true, "patch": true, // opencode
		"StrReplace": true, "Delete": true, "EditNotebook": true, // Cursor
		"write_to_file": true, "replace_file_content": true, "multi_replace_file_content": true, "edit_file": true, // Antigravity
	}
)

// Read parses an event and infers the agent from its format. It returns false if the event is
// unrecognized or needs no response.
func Read(b []byte) (e Event, ok bool) {
	var t rawEvent
	if !decodeObject(b, &t) {
		return e, false
	}
	if t.AgyCall != nil {
		e = Event{Agent: Antigravity, Kind: Edit, Session: t.AgyConversation, name: "PreToolUse"}
		if len(t.AgyRoots) > 0 {
			e.Dir = t.AgyRoots[0]
		}
		t.Tool, t.Input = t.AgyCall.Name, t.AgyCall.Args
	} else {
		e = Event{Agent: t.agent(), Kind: kinds[t.Event], Session: cmp.Or(t.Session, t.Conversation), Dir: t.Dir, name: t.Event, Text: t.Prompt}
		e.Call, e.Subagent, e.Transcript, e.Source = t.Call, t.Subagent, t.Transcript, t.Source
		if e.Dir == "" && len(t.Roots) > 0 {
			e.Dir = t.Roots[0]
		}
	}
	if _, prompt, ok := strings.Cut(e.Text, "</hook_context>"); ok { // strip context added by an earlier hook
		e.Text = strings.TrimSpace(prompt)
	}
	if e.Kind == End && e.Agent == ClaudeCode { // the other agents give the same reasons after a usage limit
		e.Quit = t.Reason == "prompt_input_exit" || t.Reason == "clear" || t.Reason == "logout" || t.Reason == "resume"
	}
	if e.Kind == Stop {
		e.Text = t.Last + t.Response
	}
	if e.Kind == Edit {
		e.uses(t.Tool, t.Input)
	}
	if e.Kind == AfterEdit {
		e.uses(t.Tool, t.Input)
		if e.Kind = after[e.Kind]; e.Command != "" {
			e.Outcome = t.outcome(&e)
		}
	}
	if e.Kind == Limit && t.Failure != "rate_limit" && t.Failure != "billing_error" {
		e.Kind = Other
	}
	return e, e.Kind != Other && e.Session != ""
}

// decodeObject decodes a JSON object and skips members of an unexpected type. Otherwise one such member,
// for example from a newer agent, would hide the whole tool call from the hook.
func decodeObject(b []byte, v any) bool {
	err := json.Unmarshal(b, v)
	mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err)
	return err == nil || ok && mismatch.Field != ""
}

// Unknown returns the name of an unrecognized event, or "" if the event is recognized.
func Unknown(b []byte) string {
	var t rawEvent
	switch err := json.Unmarshal(b, &t); {
	case err != nil:
		return "(unknown format)"
	case t.AgyCall == nil && kinds[t.Event] == Other:
		return t.Event
	}
	return ""
}

// agent infers which coding agent sent the event.
func (t *rawEvent) agent() string {
	name, project := filepath.Base(t.Transcript), filepath.Dir(filepath.Dir(t.Transcript))
	switch {
	case t.Host == OpenCode:
		return OpenCode
	case t.CursorVersion != "" || t.Conversation != "":
		return Cursor
	case t.Event == "BeforeTool" || t.Event == "AfterTool" || t.Event == "BeforeAgent" || t.Event == "AfterAgent" || len(t.Timestamp) > 0:
		return Gemini
	case t.PromptID != "" || filepath.Base(project) == "projects":
		return ClaudeCode
	case t.Turn != "" || strings.HasPrefix(name, "rollout-") || t.Model != "" && t.Mode != "":
		return Codex
	}
	return ClaudeCode
}

// input is the union of the relevant arguments of all supported tools.
type input struct {
	File     string          `json:"file_path"`
	Notebook string          `json:"notebook_path"`
	Path     string          `json:"path"`
	Target   string          `json:"target_file"`
	Command  json.RawMessage `json:"command"`
	Cmd      string          `json:"cmd"`
	Patch    string          `json:"patch"`
	Me       string          `json:"me"`

	Workdir    string `json:"workdir"`
	GeminiDir  string `json:"dir_path"`
	CursorDir  string `json:"working_directory"`
	Cwd        string `json:"cwd"`
	Background bool   `json:"run_in_background"`
	Detached   bool   `json:"is_background"`

	OpenFile  string `json:"filePath"`
	OpenPatch string `json:"patchText"`

	AgyFile    string `json:"TargetFile"`
	AgyPath    string `json:"Path"`
	AgyCommand string `json:"CommandLine"`
	AgyDir     string `json:"Cwd"`
}

// uses fills in e's kind, files and command from the tool call that the event describes.
func (e *Event) uses(tool string, args json.RawMessage) {
	var in input
	if e.Kind = Other; !decodeObject(args, &in) {
		return
	}
	if !shells[tool] && !editors[tool] {
		if strings.HasPrefix(strings.TrimLeft(strings.TrimPrefix(tool, "mcp"), "_"), "quorate_") {
			e.Kind, e.Me = Tool, in.Me
		}
		return
	}
	command := in.AgyCommand + in.Cmd + in.Patch + in.OpenPatch
	var words []string
	if json.Unmarshal(in.Command, &words) == nil {
		command += shellLine(words)
	} else {
		var line string
		_ = json.Unmarshal(in.Command, &line) // the command may be absent
		command += line
	}
	e.Dir = cmp.Or(in.AgyDir, e.Dir)
	e.Files = patched(command)
	if shells[tool] && command != "" {
		e.runs(command, &in)
	}
	for _, f := range []string{in.File, in.Notebook, in.Path, in.Target, in.AgyFile, in.AgyPath, in.OpenFile} {
		if f != "" && editors[tool] {
			e.Files = append(e.Files, f)
		}
	}
	switch {
	case len(e.Files) > 0:
		e.Kind = Edit
	case e.Command != "":
		e.Kind = Command
	}
}

// runs records a shell tool's command. A command that applies a patch is also an edit, whose paths are
// relative to the command's directory.
func (e *Event) runs(command string, in *input) {
	e.Command, e.CommandDir, e.Background = command, e.Dir, in.Background || in.Detached
	dir := cmp.Or(in.Workdir, in.GeminiDir, in.CursorDir, in.Cwd)
	if dir == "" {
		return
	}
	if e.CommandDir = filepath.Clean(dir); !filepath.IsAbs(dir) {
		e.CommandDir = filepath.Join(e.Dir, dir)
	}
	for i, f := range e.Files {
		if !filepath.IsAbs(f) {
			e.Files[i] = filepath.Join(e.CommandDir, f)
		}
	}
}

// shellLine returns a command line that a shell splits into the given words.
func shellLine(words []string) string {
	quoted := make([]string, len(words))
	for i, w := range words {
		if quoted[i] = w; w == "" || strings.ContainsAny(w, " \t\r\n'\"\\$`;&|<>()#*?[]{}~!") {
			quoted[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}

// patched returns the files named in an apply_patch patch.
func patched(text string) (files []string) {
	if !strings.Contains(text, "*** Begin Patch") {
		return nil
	}
	for line := range strings.Lines(text) {
		for _, begin := range []string{"*** Add File: ", "*** Update File: ", "*** Delete File: ", "*** Move to: "} {
			if f, ok := strings.CutPrefix(strings.TrimSpace(line), begin); ok {
				files = append(files, strings.TrimSpace(f))
			}
		}
	}
	return files
}

// Deny returns the response that denies the agent's tool call. There is no response for allowing
// a call: the agent's own permission settings decide that.
func (e *Event) Deny(why string) string {
	switch e.Agent {
	case Antigravity, Gemini:
		return quote(map[string]string{"decision": "deny", "reason": why})
	case Cursor:
		return quote(map[string]string{"permission": "deny", "agent_message": why, "user_message": why})
	}
	return quote(map[string]any{"hookSpecificOutput": map[string]string{"hookEventName": e.name, "permissionDecision": "deny", "permissionDecisionReason": why}})
}

// Ask returns the response that makes the agent ask its user whether to run the tool call, or "" if the
// agent cannot do that reliably. Codex and Cursor would run the call, and a headless Gemini CLI would hang.
func (e *Event) Ask(why string) string {
	if e.Agent != ClaudeCode {
		return ""
	}
	return quote(map[string]any{"hookSpecificOutput": map[string]string{"hookEventName": e.name, "permissionDecision": "ask", "permissionDecisionReason": why}})
}

// Denies reports whether a response denies a tool call.
func Denies(response string) bool {
	var r struct {
		Decision, Permission string
		HookSpecificOutput   struct{ PermissionDecision string }
	}
	return json.Unmarshal([]byte(response), &r) == nil && cmp.Or(r.Decision, r.Permission, r.HookSpecificOutput.PermissionDecision) == "deny"
}

// ContextOf returns the text that a response adds to the model's context, after a line break. It returns ""
// if there is none.
func ContextOf(response string) string {
	var r struct {
		Cursor             string `json:"additional_context"`
		HookSpecificOutput struct{ AdditionalContext string }
	}
	if json.Unmarshal([]byte(response), &r) != nil || r.Cursor+r.HookSpecificOutput.AdditionalContext == "" {
		return ""
	}
	return "\n" + r.Cursor + r.HookSpecificOutput.AdditionalContext
}

// AddContext returns the response that adds text to the model's context, at session start or with a prompt.
func (e *Event) AddContext(text string) string {
	if e.Agent == Cursor {
		return quote(map[string]string{"additional_context": text})
	}
	return quote(map[string]any{"hookSpecificOutput": map[string]string{"hookEventName": e.name, "additionalContext": text}})
}

// Warn returns a response that only displays a message, or "" if the agent does not support one.
func (e *Event) Warn(text string) string {
	if e.Agent == Cursor || e.Agent == Antigravity {
		return ""
	}
	return quote(map[string]string{"systemMessage": text})
}

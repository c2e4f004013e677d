package crew

import (
	"encoding/json"
	"path/filepath"
)

// vendor describes one vendor's hook protocol and model API.
type vendor struct {
	name, title  string
	settingsFile string // settings file, relative to the home directory, that shows the agent is installed
	settings     string // initial contents of that file
	prompt       string // event name for a user prompt
	tool         string // event name before a tool call
	shell        string // name of the shell tool
	path         string // model endpoint, relative to the configured base URL
	header       string // header that carries the API key
	bearer       string // prefix of the key in that header
	fields       func(home, session string) map[string]any
	edit         func(path, text string) (tool string, input map[string]any)
}

var vendors = []vendor{
	{
		name: "claude-code", title: "Claude Code", settingsFile: ".claude/settings.json", settings: "{}\n", prompt: "UserPromptSubmit", tool: "PreToolUse", shell: "Bash",
		path: "/v1/messages", header: "X-Api-Key",
		fields: func(home, session string) map[string]any {
			return map[string]any{"transcript_path": filepath.Join(home, ".claude/projects/shop", session+".jsonl"), "permission_mode": "default"}
		},
		edit: func(path, text string) (string, map[string]any) {
			return "Write", map[string]any{"file_path": path, "content": text}
		},
	}, {
		name: "codex", title: "Codex", settingsFile: ".codex/config.toml", prompt: "UserPromptSubmit", tool: "PreToolUse", shell: "Bash",
		path: "/responses", header: "Authorization", bearer: "Bearer ",
		fields: func(home, session string) map[string]any {
			return map[string]any{"transcript_path": filepath.Join(home, ".codex/sessions/rollout-"+session+".jsonl"), "permission_mode": "default", "model": "none", "turn_id": "1"}
		},
		edit: func(path, text string) (string, map[string]any) {
			return "apply_patch", map[string]any{"command": "*** Begin Patch\n*** Update File: " + filepath.Base(path) + "\n@@\n+" + text + "\n*** End Patch\n"}
		},
	}, {
		name: "gemini-cli", title: "Gemini CLI", settingsFile: ".gemini/settings.json", settings: "{}\n", prompt: "BeforeAgent", tool: "BeforeTool", shell: "run_shell_command",
		path: "/v1beta/models/script-1:generateContent", header: "X-Goog-Api-Key",
		fields: func(home, session string) map[string]any {
			return map[string]any{"transcript_path": filepath.Join(home, ".gemini/tmp/shop", session+".json"), "timestamp": "2026-12-01T09:00:00Z"}
		},
		edit: func(path, text string) (string, map[string]any) {
			return "write_file", map[string]any{"file_path": path, "content": text}
		},
	},
}

// hookResponse is a hook response in any of the three vendors' formats.
type hookResponse struct {
	Decision string `json:"decision"`
	Reason   string `json:"reason"`
	Specific struct {
		Decision string `json:"permissionDecision"`
		Reason   string `json:"permissionDecisionReason"`
		Context  string `json:"additionalContext"`
	} `json:"hookSpecificOutput"`
}

// parseHookResponse parses a hook response and returns its denial reason, if any, and its added context.
func parseHookResponse(text string) (denial, addedContext string, err error) {
	var a hookResponse
	if text == "" {
		return "", "", nil
	}
	if err := json.Unmarshal([]byte(text), &a); err != nil {
		return "", "", err
	}
	if a.Decision == "deny" || a.Specific.Decision == "deny" {
		denial = a.Reason + a.Specific.Reason
	}
	return denial, a.Specific.Context, nil
}

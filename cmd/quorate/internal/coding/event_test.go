package coding

import (
	"reflect"
	"testing"
)

// TestReadToolCall checks the details of a tool call: its ID, its directory and who made it.
func TestReadToolCall(t *testing.T) {
	const head = `{"session_id":"s","cwd":"/w",`
	for text, want := range map[string]Event{
		`"hook_event_name":"SessionStart","source":"clear","transcript_path":"/t"}`: {Agent: ClaudeCode, Kind: Start, Source: "clear", Transcript: "/t"},
		`"hook_event_name":"PreToolUse","agent_id":"a","tool_use_id":"u","tool_name":"Bash","tool_input":{"command":"ls","run_in_background":true}}`: {
			Agent: ClaudeCode, Kind: Command, Command: "ls", CommandDir: "/w", Call: "u", Subagent: "a", Background: true},
		`"hook_event_name":"BeforeTool","tool_name":"run_shell_command","tool_input":{"command":"ls","dir_path":"x"}}`: {
			Agent: Gemini, Kind: Command, Command: "ls", CommandDir: "/w/x"},
		`"hook_event_name":"PreToolUse","turn_id":"t","tool_name":"shell","tool_input":{"command":["sh","-c","echo 'a'"],"workdir":"/x/"}}`: {
			Agent: Codex, Kind: Command, Command: `sh -c 'echo '\''a'\'''`, CommandDir: "/x"},
		`"hook_event_name":"PreToolUse","turn_id":"t","tool_name":"exec_command","tool_input":{"cmd":"*** Begin Patch\n*** Add File: a","workdir":"x"}}`: {
			Agent: Codex, Kind: Edit, Command: "*** Begin Patch\n*** Add File: a", CommandDir: "/w/x", Files: []string{"/w/x/a"}},
		`"hook_event_name":"SubagentStop","agent_id":"a"}`:                                                        {Agent: ClaudeCode, Kind: SubagentStop, Subagent: "a"},
		`"hook_event_name":"PreToolUse","tool_name":"mcp__quorate__claim_task","tool_input":{"me":"x"}}`:          {Agent: ClaudeCode, Kind: Tool, Me: "x"},
		`"hook_event_name":"BeforeTool","tool_name":"mcp_quorate_claim_task","tool_input":{}}`:                    {Agent: Gemini, Kind: Tool},
		`"hook_event_name":"PreToolUse","model":{},"tool_name":"Bash","tool_input":{"workdir":7,"command":"ls"}}`: {Agent: ClaudeCode, Kind: Command, Command: "ls", CommandDir: "/w"},
		`"hook_event_name":"PostToolUse","tool_name":"Write","tool_input":{"file_path":"a"}}`:                     {Agent: ClaudeCode, Kind: AfterEdit, Files: []string{"a"}},
		`"hook_event_name":"PostToolUseFailure","tool_name":"Bash","tool_input":{"command":"ls"},"error":"Exit code 2"}`: {
			Agent: ClaudeCode, Kind: AfterCommand, Command: "ls", CommandDir: "/w", Outcome: Failed},
	} {
		got, ok := Read([]byte(head + text))
		if want.Session, want.Dir, want.name = "s", "/w", got.name; !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("%s\n  is %+v, %t\nwant %+v", text, got, ok, want)
		}
	}
}

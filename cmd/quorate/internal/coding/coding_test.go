package coding

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

// TestRead checks that each agent is recognized by its event format.
func TestRead(t *testing.T) {
	for _, c := range []struct {
		text string
		want Event
	}{
		{`{"session_id":"s","transcript_path":"/h/.claude/projects/x/s.jsonl","cwd":"/w","prompt_id":"p","permission_mode":"default","model":"m","hook_event_name":"PreToolUse","tool_name":"Edit","tool_input":{"file_path":"/w/a.go","old_string":"x","new_string":"y"},"tool_use_id":"u"}`,
			Event{Agent: ClaudeCode, Kind: Edit, Session: "s", Dir: "/w", Files: []string{"/w/a.go"}, name: "PreToolUse"}},
		{`{"session_id":"s","transcript_path":"/h/.claude/projects/x/s.jsonl","cwd":"/w","hook_event_name":"SessionStart","source":"startup","model":"m"}`,
			Event{Agent: ClaudeCode, Kind: Start, Session: "s", Dir: "/w", name: "SessionStart"}},
		{`{"session_id":"s","transcript_path":"/h/.codex/sessions/2026/12/rollout-1.jsonl","cwd":"/w","hook_event_name":"PreToolUse","model":"m","permission_mode":"default","turn_id":"t","tool_name":"apply_patch","tool_use_id":"u","tool_input":{"command":"*** Begin Patch\n*** Update File: a.go\n*** Move to: b.go\n@@\n-x\n+*** Add File: no\n*** End Patch\n"}}`,
			Event{Agent: Codex, Kind: Edit, Session: "s", Dir: "/w", Files: []string{"a.go", "b.go"}, name: "PreToolUse"}},
		{`{"session_id":"s","transcript_path":"/h/.claude/projects/x/s.jsonl","cwd":"/w","prompt_id":"p","model":"m","hook_event_name":"StopFailure","error":"rate_limit","last_assistant_message":"API Error"}`,
			Event{Agent: ClaudeCode, Kind: Limit, Session: "s", Dir: "/w", name: "StopFailure"}},
		{`{"session_id":"s","transcript_path":null,"cwd":"/w","hook_event_name":"SessionStart","model":"m","permission_mode":"default","source":"startup"}`,
			Event{Agent: Codex, Kind: Start, Session: "s", Dir: "/w", name: "SessionStart"}},
		{`{"toolCall":{"name":"run_command","args":{"CommandLine":"make deploy","Cwd":"/w/x"}},"conversationId":"s","workspacePaths":["/w"],"stepIdx":3}`,
			Event{Agent: Antigravity, Kind: Command, Session: "s", Dir: "/w/x", Command: "make deploy", name: "PreToolUse"}},
		{`{"session_id":"s","transcript_path":"/h/.gemini/tmp/x","cwd":"/w","hook_event_name":"BeforeTool","timestamp":"2026-12-01T00:00:00Z","tool_name":"write_file","tool_input":{"file_path":"a.go","content":""}}`,
			Event{Agent: Gemini, Kind: Edit, Session: "s", Dir: "/w", Files: []string{"a.go"}, name: "BeforeTool"}},
		{`{"session_id":"s","cwd":"/w","hook_event_name":"BeforeAgent","timestamp":"2026-12-01T00:00:00Z","prompt":"<hook_context>You are x.</hook_context>\n\nfix it"}`,
			Event{Agent: Gemini, Kind: Prompt, Session: "s", Dir: "/w", Text: "fix it", name: "BeforeAgent"}},
		{`{"host":"opencode","session_id":"s","cwd":"/w","hook_event_name":"PreToolUse","tool_name":"write","tool_input":{"filePath":"/w/a.go","content":""}}`,
			Event{Agent: OpenCode, Kind: Edit, Session: "s", Dir: "/w", Files: []string{"/w/a.go"}, name: "PreToolUse"}},
		{`{"conversation_id":"s","generation_id":"g","cursor_version":"3","workspace_roots":["/w"],"hook_event_name":"preToolUse","tool_name":"Shell","tool_input":{"command":"ls","cwd":""},"cwd":""}`,
			Event{Agent: Cursor, Kind: Command, Session: "s", Dir: "/w", Command: "ls", name: "preToolUse"}},
	} {
		got, ok := Read([]byte(c.text))
		got.CommandDir, got.Call, got.Transcript, got.Source = "", "", "", "" // see TestReadToolCall
		if !ok || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s\n  is %+v, %t\nwant %+v", c.text, got, ok, c.want)
		}
	}
	for _, text := range []string{``, `[]`, `{}`, `{"hook_event_name":"Later","session_id":"s"}`, `{"hook_event_name":"PreToolUse","session_id":"s","tool_name":"Read","tool_input":{"file_path":"x"}}`,
		`{"hook_event_name":3}`, `{"hook_event_name":"StopFailure","session_id":"s","error":"server_error"}`, `{"hook_event_name":"PreToolUse","session_id":"s","tool_name":"Edit","tool_input":[]}`, `{"toolCall":{"name":"view_file","args":{}},"conversationId":"s"}`} {
		if got, ok := Read([]byte(text)); ok {
			t.Errorf("%s is %+v", text, got)
		}
	}
}

func TestUnknown(t *testing.T) {
	for text, want := range map[string]string{`{"hook_event_name":"Later"}`: "Later", `[1]`: "(unknown format)", `{"hook_event_name":"PreToolUse","tool_name":"Read"}`: "", `{"toolCall":{"name":"view_file"}}`: ""} {
		if got := Unknown([]byte(text)); got != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

// TestRefuse checks each agent's format for denying a tool call.
func TestRefuse(t *testing.T) {
	for agent, want := range map[string]string{ClaudeCode: `"permissionDecision":"deny"`, Codex: `"hookEventName":"PreToolUse"`, Antigravity: `"decision":"deny"`, Gemini: `"reason":"no"`, Cursor: `"permission":"deny"`} {
		e := Event{Agent: agent, name: "PreToolUse"}
		if got := e.Deny("no"); !json.Valid([]byte(got)) || !strings.Contains(got, want) {
			t.Errorf("%s: %s", agent, got)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte(`{"hook_event_name":"PreToolUse","session_id":"s","tool_name":"Bash","tool_input":{"command":"a \"b' \\"}}`))
	f.Fuzz(func(_ *testing.T, b []byte) {
		Read(b)
	})
}

func TestOlder(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want bool
	}{{"2.1.77", "2.1.78", true}, {"2.1.78", "2.1.78", false}, {"2.1.357", "2.1.78", false}, {"2.1.9", "2.1.78", true}, {"3", "2.1.78", false}, {"2.1", "2.1.78", true}, {"", "2.1.78", true}, {"x", "2", true}} {
		if older(c.a, c.b) != c.want {
			t.Errorf("%q older than %q: %t", c.a, c.b, !c.want)
		}
	}
}

// TestModels checks that model proxy settings can be added and removed, and that a user's own model
// settings are preserved.
func TestModels(t *testing.T) {
	home := t.TempDir()
	for _, a := range Agents {
		if a.Service == "" {
			continue
		}
		for _, f := range a.Files(home, "", "quorate", Models{Local: "http://127.0.0.1:7799", Token: "/x/token"}) {
			before := []byte("{\"a\": 1}\n")
			if f.toml() {
				before = []byte("a = 1\n\n[b]\nc = 2\n")
			}
			then, err := f.Put(before)
			if err == nil {
				then, err = f.Put(then) // must be idempotent
			}
			if strings.Contains(string(then), "qrt_") || err != nil && f.entries[0].path != "" {
				t.Errorf("%s: %v\n%s", f.Path, err, then)
			}
			if back, err := f.Drop(then); err == nil && strings.Join(strings.Fields(string(back)), "") != strings.Join(strings.Fields(string(before)), "") && f.entries[0].path != "" {
				t.Errorf("%s came back as\n%s", f.Path, back)
			}
		}
	}
	for i, own := range []string{`{"env":{"ANTHROPIC_BASE_URL":"https://gateway.example"}}`, "model_provider = \"mine\"\n"} {
		files := Agents[i].Files(home, "", "quorate", Models{Local: "http://127.0.0.1:7799"})
		if _, err := files[1-i].Put([]byte(own)); err == nil {
			t.Errorf("%s was changed", own)
		}
		if back, err := files[1-i].Drop([]byte(own)); err != nil || string(back) != own {
			t.Errorf("%s, %v", back, err)
		}
	}
}

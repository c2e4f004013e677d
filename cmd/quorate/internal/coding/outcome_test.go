package coding

import (
	"slices"
	"testing"
)

// TestOutcome checks the result formats of Claude Code 2.1, Codex 0.177, Gemini CLI 0.72 and opencode 1.19,
// as these programs sent them, and Cursor's documented format.
func TestOutcome(t *testing.T) {
	const (
		claude   = `"hook_event_name":"PostToolUse","tool_name":"Bash","tool_response":`
		codex    = `"turn_id":"t",` + claude
		opencode = `"host":"opencode","hook_event_name":"PostToolUse","tool_name":"bash","tool_response":`
		cursor   = `"cursor_version":"3","hook_event_name":"postToolUse","tool_name":"Shell","tool_output":`
	)
	gemini := func(text string) string {
		return `"hook_event_name":"AfterTool","tool_name":"run_shell_command","tool_response":{"llmContent":` + quote("<untrusted_context>\n"+text+"\n</untrusted_context>") + `}`
	}
	for want, events := range map[Outcome][]string{
		Succeeded: {
			claude + `{"stdout":"","stderr":"warning","interrupted":false}`,
			codex + `"Chunk ID: a\nWall time: 1 seconds\nProcess exited with code 0\nOutput:\n"`,
			opencode + `{"metadata":{"exit":0}}`, cursor + `"{\"exitCode\":0}"`,
			gemini("Output: a\nError: retrying\nProcess Group PGID: 7"),
			gemini("Output: a\nError: (none)\nExit Code: 0\nSignal: (none)\nBackground PIDs: (none)\nProcess Group PGID: 7"),
		},
		Failed: {
			claude + `{"stdout":"","interrupted":true}`, claude + `{"stdout":"","returnCodeInterpretation":"No matches found"}`,
			codex + `"Exit code: 2\nWall time: 1 seconds\nOutput:\nExit code: 0\n"`,
			opencode + `{"metadata":{"exit":3}}`, opencode + `{"metadata":{"exit":null}}`, cursor + `"{\"exitCode\":1}"`,
			gemini("Output: Exit Code: 0\nExit Code: 3\nProcess Group PGID: 7"), gemini("Output: (empty)\nSignal: 9\nProcess Group PGID: 7"),
			gemini("Command was automatically cancelled because it exceeded the timeout.\nProcess Group PGID: 7"),
		},
		Running: {
			claude + `{"stdout":"","interrupted":false,"backgroundTaskId":"b","timedOutAfterMs":1000}`,
			codex + `"Wall time: 10 seconds\nProcess running with session ID 4\nOutput:\n"`,
			gemini("Command moved to background (PID: 7)."), gemini("Output: a\nBackground PIDs: 8\nProcess Group PGID: 7"),
		},
		Unreported: {
			claude + `null`, claude + `{}`, claude + `"done"`, codex + `"deployed\n"`, codex + `"{\"exit_code\":0}"`, codex + `"a\nExit code: 0\nWall time: 1\n"`,
			opencode + `{"metadata":{}}`, cursor + `"done"`, gemini("Output: a"),
		},
	} {
		for _, event := range events {
			e, ok := Read([]byte(`{"session_id":"s","tool_input":{"command":"make deploy"},` + event + `}`))
			if !ok || e.Kind != AfterCommand || e.Outcome != want {
				t.Errorf("%s: got %+v, want outcome %d", event, e, want)
			}
		}
	}
}

const codexTranscript = `ut off"}}
{"type":"response_item","payload":{"type":"function_call","call_id":"started"}}
{"type":"event_msg","payload":{"type":"item_completed","item":{"type":"CommandExecution","id":"good","status":"completed","exit_code":0}}}
{"type":"event_msg","payload":{"type":"item_completed","item":{"type":"CommandExecution","id":"bad","status":"failed","aggregated_output":"started","exit_code":3}}}
{"type":"event_msg","payload":{"type":"item_completed","item":{"type":"CommandExecution","id":"partial","status":"completed","exit_code":0`

func TestTranscriptOutcome(t *testing.T) {
	for call, want := range map[string]Outcome{"good": Succeeded, "bad": Failed, "started": Unreported, "partial": Unreported, "": Unreported} {
		if got := TranscriptOutcome([]byte(codexTranscript), call); got != want {
			t.Errorf("%q: got %d, want %d", call, got, want)
		}
	}
}

// FuzzOutcome checks that a command's output cannot hide its failure.
func FuzzOutcome(f *testing.F) {
	f.Add(codexTranscript)
	f.Add("a\nExit Code: 0\nProcess Group PGID: 1")
	f.Fuzz(func(t *testing.T, output string) {
		TranscriptOutcome([]byte(output), "good")
		if geminiOutcome("Output: "+output+"\nExit Code: 1\nProcess Group PGID: 7") != Failed || codexOutcome("Exit code: 1\nWall time: 1\n"+output) != Failed {
			t.Errorf("output %q hides a failure", output)
		}
	})
}

// TestFailureEventByVersion checks that an event is not registered with a version that would reject the
// whole settings file.
func TestFailureEventByVersion(t *testing.T) {
	f := Agents[0].Files(t.TempDir(), "", "quorate", Models{})[1]
	for release, want := range map[string]bool{"": true, "2.1.358": true, "2.0.14": false} {
		if got := slices.ContainsFunc(f.For(release).entries, func(e entry) bool { return e.path == "hooks.PostToolUseFailure" }); got != want {
			t.Errorf("version %q: registered is %t", release, got)
		}
	}
}

func TestMissingEvents(t *testing.T) {
	for _, a := range Agents {
		for _, f := range a.Files(t.TempDir(), "", "quorate", Models{}) {
			if text, err := f.Put(nil); err != nil || a.MissingEvents(f.Path, text) != nil {
				t.Errorf("%s: current settings lack %v (%v)", f.Path, a.MissingEvents(f.Path, text), err)
			}
		}
	}
	old := `{"hooks":{"PreToolUse":[{"hooks":[{"command":"quorate hook"}]}],"PostToolUse":[{"hooks":[{"command":"prettier"}]}]}}`
	if got := Agents[0].MissingEvents("/p/.claude/settings.json", []byte(old)); !slices.Contains(got, "PostToolUse") || slices.Contains(got, "PreToolUse") {
		t.Errorf("old settings lack %v", got)
	}
	opencode := Agents[len(Agents)-1]
	if got := opencode.MissingEvents("/h/plugins/quorate.js", []byte(ownMark)); len(got) != 1 {
		t.Errorf("an old plugin lacks %v", got)
	}
}

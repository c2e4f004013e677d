package coding

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

// Outcome is the result of a shell command, as far as an after-tool event shows it.
type Outcome int

// Outcomes. Only Succeeded is evidence: a command that failed may still have had its effect.
const (
	Unreported Outcome = iota // the event contains no exit status
	Succeeded                 // the command line exited with status 0
	Failed                    // it exited with another status, was interrupted or timed out
	Running                   // it continues in the background
)

// toolResult is the union of the relevant fields of all agents' results of a shell command.
type toolResult struct {
	ExitCode   json.RawMessage `json:"exit_code"`
	CursorExit json.RawMessage `json:"exitCode"`
	Metadata   struct {
		Exit json.RawMessage `json:"exit"`
	} `json:"metadata"` // opencode

	Stdout      *string         `json:"stdout"` // Claude Code
	Interrupted bool            `json:"interrupted"`
	Task        string          `json:"backgroundTaskId"`
	TimedOut    json.RawMessage `json:"timedOutAfterMs"`
	Meaning     string          `json:"returnCodeInterpretation"` // set for a non-zero status that is no error, as of grep

	Text  string          `json:"llmContent"` // Gemini CLI
	Error json.RawMessage `json:"error"`
}

// outcome returns the result that an after-tool event reports.
func (t *rawEvent) outcome(e *Event) Outcome {
	raw := t.Result
	if e.Agent == Cursor { // the result is JSON in a string
		var text string
		if raw = t.CursorResult; json.Unmarshal(raw, &text) == nil {
			raw = []byte(text)
		}
	}
	var text string
	var r toolResult
	switch {
	case t.Event == "PostToolUseFailure" || t.Event == "postToolUseFailure":
		return Failed
	case e.Background:
		return Running
	case e.Agent == Codex && json.Unmarshal(raw, &text) == nil:
		return codexOutcome(text)
	case json.Unmarshal(raw, &r) != nil:
		return Unreported
	case r.Task != "":
		return Running
	case r.Interrupted || r.Meaning != "" || isSet(r.TimedOut) || isSet(r.Error):
		return Failed
	}
	for _, status := range []json.RawMessage{r.ExitCode, r.CursorExit, r.Metadata.Exit} {
		if len(status) > 0 {
			return exited(string(status))
		}
	}
	switch {
	case e.Agent == Gemini:
		return geminiOutcome(r.Text)
	case e.Agent == ClaudeCode && r.Stdout != nil: // a failure is a different event
		return Succeeded
	}
	return Unreported
}

func isSet(v json.RawMessage) bool { return len(v) > 0 && string(v) != "null" }

// exited converts an exit status. It is null if the command was killed.
func exited(status string) Outcome {
	if status == "0" {
		return Succeeded
	}
	return Failed
}

// codexOutcome reads the header that some versions of Codex put before a command's output. Other versions
// send only the output; see TranscriptOutcome.
func codexOutcome(text string) Outcome {
	header := regexp.MustCompile(`^(?:Exit code: (-?\d+)\nWall time: |(?:Chunk ID: \S+\n)?Wall time: .*\nProcess (?:exited with code (-?\d+)\n|(running) ))`)
	switch m := header.FindStringSubmatch(text); {
	case m == nil:
		return Unreported
	case m[3] != "":
		return Running
	default:
		return exited(m[1] + m[2])
	}
}

// geminiOutcome reads the status lines that Gemini CLI puts after a command's output. It omits the exit
// code if that is 0, so the last line, with the process group, is the evidence that the command ended.
func geminiOutcome(text string) Outcome {
	text = strings.TrimSpace(strings.TrimSuffix(strings.TrimPrefix(text, "<untrusted_context>"), "</untrusted_context>"))
	switch {
	case strings.HasPrefix(text, "Command moved to background"), strings.HasPrefix(text, "Command is running in background"):
		return Running
	case strings.HasPrefix(text, "Command was "): // cancelled or timed out
		return Failed
	}
	outcome := Unreported
	for _, line := range slices.Backward(strings.Split(text, "\n")) {
		name, value, _ := strings.Cut(line, ": ")
		switch none := value == "(none)"; {
		case name == "Process Group PGID", name == "Exit Code" && value == "0":
			outcome = Succeeded
		case name == "Exit Code", name == "Signal" && !none && value != "0":
			return Failed
		case name == "Background PIDs" && !none:
			return Running
		case name != "Signal" && name != "Background PIDs":
			return outcome
		}
	}
	return outcome
}

// TranscriptOutcome returns the outcome of a tool call according to the end of a Codex transcript. Codex
// records the exit status there, but does not send it to hooks.
func TranscriptOutcome(transcript []byte, call string) Outcome {
	id := []byte(quote(call))
	for line := range bytes.Lines(transcript) {
		var record struct {
			Payload struct {
				Type string
				Item struct {
					Type, ID, Status string
					ExitCode         json.RawMessage `json:"exit_code"`
				}
			}
		}
		if call == "" || !bytes.Contains(line, id) || json.Unmarshal(line, &record) != nil {
			continue
		}
		if item := record.Payload.Item; record.Payload.Type == "item_completed" && item.Type == "CommandExecution" && item.ID == call {
			if item.Status != "completed" {
				return Failed
			}
			return exited(string(item.ExitCode))
		}
	}
	return Unreported
}

package hook

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
)

// `claude -p` does not wait for the hook that reports its usage limit. It kills that hook, often before the hook
// has saved anything, and runs the hook for the session's end. The limit therefore has two more sources: a marker
// file, which needs no lock, and the transcript.

const (
	limitReason = "the agent reached its usage limit"
	// maxTranscriptTail limits the part of a transcript that is searched for the last reply.
	maxTranscriptTail = 256 << 10
)

// limitMarker returns the path of a session's marker file, or "".
func limitMarker(id string) string {
	dir, err := sessionsDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, id+".limit")
}

// markLimit records a usage limit until the session's state has it.
func markLimit(id string) { _ = os.WriteFile(limitMarker(id), nil, 0o600) } // best effort

// clearLimit deletes the marker of a session that has continued or ended.
func clearLimit(id string) { _ = os.Remove(limitMarker(id)) } // there is usually none

// detectLimit sets Limited for a session that has ended at its usage limit without a complete report.
func (s *session) detectLimit() {
	_, err := os.Lstat(limitMarker(s.id))
	s.Limited = s.Limited || err == nil || s.Unanswered && transcriptEndsAtLimit(s.Log)
}

// transcriptEndsAtLimit reports whether the last reply in a Claude Code transcript is a usage limit error.
func transcriptEndsAtLimit(path string) bool {
	tail, err := readTail(path, maxTranscriptTail)
	return err == nil && endsAtLimit(tail)
}

func endsAtLimit(transcript []byte) bool {
	for _, line := range slices.Backward(bytes.Split(transcript, []byte("\n"))) {
		var entry struct {
			Type, Error string
			IsSidechain bool
		}
		if json.Unmarshal(line, &entry) == nil && entry.Type == "assistant" && !entry.IsSidechain {
			return entry.Error == "rate_limit" || entry.Error == "billing_error"
		}
	}
	return false
}

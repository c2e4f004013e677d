package api

import (
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// errorWord matches a UUID or a word, with the punctuation that can introduce an ID.
var errorWord = regexp.MustCompile(`[/#_-]?(?:[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-)?[[:alnum:]]+`)

// ErrorPattern returns the [ErrorCause] with * in place of each ID, so that the errors of one outage are equal.
// Short numbers stay unless they are part of a path or name, because they are usually status codes.
func ErrorPattern(message string) string {
	cause := ErrorCause(message)
	if len(cause) > MaxCauseBytes-utf8.UTFMax { // it may end in the middle of an ID
		if whole := strings.TrimRight(cause, hexDigits+"-"); whole != cause {
			cause = whole + "*"
		}
	}
	return errorWord.ReplaceAllStringFunc(cause, func(match string) string {
		word := strings.TrimLeft(match, "/#_-")
		if looksLikeID(word, word != match) {
			return strings.TrimSuffix(match, word) + "*"
		}
		return match
	})
}

const hexDigits = "0123456789abcdefABCDEF"

func looksLikeID(word string, inName bool) bool {
	digits := 0
	for _, c := range word {
		if '0' <= c && c <= '9' {
			digits++
		}
	}
	switch {
	case digits >= 4:
		return true
	case len(word) < 8:
		return inName && digits == len(word)
	}
	return inName && digits > 0 || strings.Trim(word, hexDigits+"-") == ""
}

// FailedStep returns the innermost step whose error is part of message, or nil. Among equals it returns the last.
func FailedStep(list []Step, message string) (found *Step) {
	for i, s := range slices.Backward(list) {
		if s.State != StepFailed || s.Error == "" || !strings.Contains(message, ErrorCause(s.Error)) {
			continue
		}
		if found == nil || positionIn(message, s.Name) > positionIn(message, found.Name) {
			found = &list[i]
		}
	}
	return found
}

// positionIn returns where an error names a step, or -1. An error names its steps from the outside in.
func positionIn(message, step string) int {
	return max(strings.LastIndex(message, "'"+step+"'"), strings.LastIndex(message, `"`+step+`"`))
}

// NextAttempt says when a task for which [Task.Retrying] is true runs again.
func (t *Task) NextAttempt() string {
	switch {
	case t.State == "assigned" || t.State == "running":
		return "an attempt is running now"
	case t.State == "submitted" && t.NotBefore != nil:
		return "its next attempt is due at " + t.NotBefore.UTC().Format(time.RFC3339)
	}
	return "its next attempt is waiting for an agent"
}

// uncaughtMark precedes the error and traceback with which an SDK ends the log of a failed attempt.
const uncaughtMark = "--- uncaught error ---\n"

// LoggedTraceback returns the latest traceback of an error outside a step, or "".
func LoggedTraceback(log []AttemptLog, message string) string {
	for _, attempt := range slices.Backward(log) {
		if at := strings.LastIndex(attempt.Text, uncaughtMark+message); at >= 0 {
			return strings.TrimSpace(attempt.Text[at+len(uncaughtMark):])
		}
	}
	return ""
}

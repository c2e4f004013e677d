package durable

// A repeated step may have an input that rotates, such as an API key or a host of a pool. Outside strict mode,
// such an input does not identify the call.

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"unicode"
)

var (
	credentialFields   = []string{"APIKey", "ApiKey", "apiKey", "AccessToken", "APIToken", "AuthToken", "Secret", "Password"}
	credentialPrefixes = []string{"sk-", "sk_", "Bearer "}
)

func isCredentialField(name string) bool {
	return slices.ContainsFunc(credentialFields, func(suffix string) bool { return strings.HasSuffix(name, suffix) })
}

func isCredential(text string) bool {
	return slices.ContainsFunc(credentialPrefixes, func(prefix string) bool { return strings.HasPrefix(text, prefix) })
}

// chooseFingerprint returns one of a call's fingerprints, with and without its credentials. A saved call keeps the one
// that it has. Call with the lock held.
func (r *run) chooseFingerprint(full, reduced string) string {
	if r.mu.fingerprints[full] || r.strict && !r.mu.fingerprints[reduced] {
		return full
	}
	return reduced
}

// rotates reports whether the input of s has merely returned to an earlier value. Call with the lock held.
//
// If an earlier call has received the outcome of s, either that is so or the calls were reordered. The outcome shows a
// reordering if it repeats a part of the input that only s has, or if it is empty, which means that the earlier call's
// side effect was skipped.
func (s *scope) rotates(f *family) bool {
	name := f.givenAway[s.fingerprint]
	if name == "" || s.input == nil {
		return false
	}
	step := s.run.mu.steps[name]
	outcome := cmp.Or(step.Error, string(step.Value), "null")
	if outcome == "null" || outcome == "{}" {
		return false
	}
	repeated := wordsOf(outcome)
	for word := range s.inputWords() {
		if repeated[word] && !f.recipients[name][word] {
			return false
		}
	}
	s.run.log.Warn("the calls of a step match by position", "layer", "L1", "task", s.run.Lease.TaskID, "step", name, "hint", mismatchHint)
	return true
}

// inputWords returns the words and numbers in the part of the input that its fingerprint covers.
func (s *scope) inputWords() map[string]bool {
	var scalars []any
	digester{noMaps: true, noCredentials: true, scalars: &scalars}.of(s.input)
	text, _ := json.Marshal(scalars) // strings and integers, escaped as in the outcome
	return wordsOf(string(text))
}

func wordsOf(text string) map[string]bool {
	words := map[string]bool{}
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }) {
		words[word] = true
	}
	return words
}

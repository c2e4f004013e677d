package durable

import (
	"encoding/json"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// Saved steps contain these digests. The expected values are those of release 0.5.0, built with Go 1.26.
func TestDigestsDoNotDependOnTheGoRelease(t *testing.T) {
	const newEmoji = "\U0001FAE9" // Unicode 16
	app, err := New(Config{})
	if err != nil {
		t.Fatal(err)
	}
	child := Task[map[string]any, int](app, "summarize:text", nil)
	for name, tc := range map[string]struct{ got, want string }{
		"a child's key":       {OnCall("c", child, nil, Key(newEmoji)).request.Fingerprint, "52dc5a192170b56429521a07dc9c00a9"},
		"invalid UTF-8":       {OnCall("c", child, map[string]any{"text": "Gr\xc3"}).request.Fingerprint, "372bcab855499d2d6069c11658e9fd25"},
		"a submission's text": {new(requestLog).submissionDigest(t.Context(), &api.TaskSpec{Input: []byte(`"` + newEmoji + `"`)}), "620c1218a0daa22d9446a1bd"},
	} {
		if tc.got != tc.want {
			t.Errorf("%s: the digest is %q, want %q", name, tc.got, tc.want)
		}
	}
}

// With Go 1.26, the encoding of every type escaped the replacement of an invalid byte.
func TestSubmissionRecordedWithGo126IsReplayed(t *testing.T) {
	input, err := json.Marshal("Gr\xc3") // as in a MarshalJSON method
	if err != nil {
		t.Fatal(err)
	}
	for _, customer := range []string{"", "acme"} {
		var l requestLog
		recorded := l.matchSubmission(t.Context(), &api.TaskSpec{Input: []byte(`"Gr\ufffd"`), Customer: customer})
		l.add([]string{recorded.key + "=first"}, true)
		for _, want := range []string{"first", ""} {
			if got := l.matchSubmission(t.Context(), &api.TaskSpec{Input: input, Customer: customer}); got.id != want {
				t.Errorf("customer %q: the submission matches the task %q, want %q", customer, got.id, want)
			}
		}
	}
}

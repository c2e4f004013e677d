package compliance

import "testing"

// A presence test on an input that is not an object is a violation.
func TestPresenceTestOnWrongType(t *testing.T) {
	p, err := Parse([]byte(`{pack: p, version: "1", title: t, rules: [{id: hold, title: t, trigger: {verbs: ["purge:*"]}, message: m, validations: [{cel: "!has(task.input.hold)"}]}]}`))
	if err != nil {
		t.Fatal(err)
	}
	for input, refused := range map[string]bool{`{}`: false, `"{\"hold\":true}"`: true, `[{"hold":true}]`: true} {
		if d, err := Evaluate([]*Pack{p}, &Intent{Action: "purge", Target: "x", Input: []byte(input)}); err != nil || d.Refused != refused {
			t.Errorf("%s: %+v, %v", input, d, err)
		}
	}
}

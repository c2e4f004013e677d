package eval

import (
	"fmt"
	"strings"
	"testing"
)

func TestLeaks(t *testing.T) {
	contains, named := Options{Scorer: "contains"}, Options{InputFields: []string{"question", "notes"}}
	const promptfoo = `{"vars":{"topic":"t","city":"ANSWER"},"assert":[{"type":"contains","value":"{{city}}"}]}`
	for _, c := range []struct {
		Options
		record, want string
	}{
		{contains, `{"question":"q","answer":"ANSWER","correct answers":"ANSWER; x"}`, ""},
		{named, `{"question":"q","answer":"ANSWER","notes":"It is ANSWER."}`, `input.notes contains the answer in 12 of 12`},
		{named, `{"question":"q","answer":"so\n#### 18","notes":"18 eggs in 2 boxes"}`, `input.notes contains`},
		{named, `{"question":"q","answer":"18","notes":"118 or 180"}`, ""},
		{Options{}, `{"input":{"meta":[{"key":"ANSWER"}]},"expect":"ANSWER"}`, "repeats input.meta[0].key"},
		{Options{}, `{"input":{"email":"from ANSWER"},"expect":"ANSWER"}`, ""}, // allowed by name
		{Options{ResultField: "a"}, `{"input":{"a":"ANSWER"},"expect":"ANSWER"}`, "repeats input.a"},
		{contains, `{"input":1,"description":"say ANSWER","expect":"ANSWER"}`, "repeats description"},
		{Options{Judge: "j:j"}, `{"question":"q","context":"ANSWER","answer":"ANSWER"}`, "repeats input.context"},
		{Options{Judge: "j:j"}, `{"question":"q","context":"in ANSWER","answer":"ANSWER"}`, ""},
		{Options{}, `{"question":"q","passage":"in ANSWER","answer":"ANSWER"}`, ""},
		{Options{}, `{"question":"q","choices":["Oslo","Bern"],"answer":"ANSWER"}`, ""},
		{Options{}, `{"question":"q","choices":{"label":["Oslo","Bern"]},"answer":"ANSWER"}`, ""},
		{Options{}, `{"input":[{"role":"user","content":"Is it Oslo or Bern?"}],"ideal":"ANSWER"}`, ""},
		{contains, `{"question":"q","A":"Oslo","B":"Bern","answer":"ANSWER"}`, "--scorer exact"},
		{Options{}, `{"question":"q","choices":["ANSWER","Rome"],"answer":"ANSWER"}`, "repeats input.choices[0]"},
		{Options{}, `{"vars":{"q":1},"assert":[{"type":"not-contains","value":"sorry"}]}`, "would pass 12 of 12"},
		{Options{}, promptfoo, "repeats input.city"},
		{Options{InputFields: []string{"topic"}}, promptfoo, ""},
		{Options{}, strings.ReplaceAll(promptfoo, "city", "expected"), ""},
		{Options{}, `{"prompts":["{{topic}}"],"tests":[` + promptfoo + `]}`, ""},
	} {
		two := strings.ReplaceAll(c.record, "ANSWER", "Oslo") + strings.ReplaceAll(c.record, "ANSWER", "Bern")
		err := mustRead(t, c.Options, "cases", strings.Repeat(two, 6)).CheckLeaks(0.9, []string{"email"})
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: %v, want %q", c.record, err, c.want)
		}
	}
}

func TestLenientJudgeCannotCertifyAnEcho(t *testing.T) {
	set := mustRead(t, Options{Judge: "j:j"}, "cases", `{"passage":"in Oslo","answer":"Oslo"}`)
	set.RejectEchoes = true
	for result, want := range map[string]bool{`{"passage": "in Oslo"}`: false, `"Oslo"`: true} {
		ok, why, _ := set.score(&set.Cases[0], []byte(result), func(*check, *answer) (bool, string, error) { return true, "", nil })
		if ok != want {
			t.Errorf("%s: %t, %s", result, ok, why)
		}
	}
}

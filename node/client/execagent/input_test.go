package execagent

import (
	"slices"
	"strings"
	"testing"
)

func TestOnlyAStringThatFitsIsInTheEnvironment(t *testing.T) {
	longest := strings.Repeat("x", MaxInputEnvBytes)
	for input, want := range map[string][]string{
		` "a \"b\"\n\u00e9"`: {inputEnv + "=a \"b\"\né"},
		`""`:                 {inputEnv + "="},
		`"` + longest + `"`:  {inputEnv + "=" + longest},
		`"` + longest + `x"`: nil,
		`"a\u0000"`:          nil,
		`{"a":"b"}`:          nil,
		`null`:               nil,
		``:                   nil,
	} {
		if got := withInput([]string{inputEnv + "=inherited"}, []byte(input)); !slices.Equal(got, want) {
			t.Errorf("input %.40s: got %.60q, want %.60q", input, got, want)
		}
	}
}

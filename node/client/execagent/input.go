package execagent

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
)

const (
	// inputEnv is the environment variable that holds a task's input, if that is a JSON string.
	inputEnv = "QUORATE_TASK_INPUT"
	// MaxInputEnvBytes limits the value of QUORATE_TASK_INPUT. Linux starts no command with a variable of 128 KiB.
	MaxInputEnvBytes = 64 << 10
)

// withInput sets inputEnv in env. It removes the variable if the input is no string that fits, because an inherited
// value belongs to another task. Standard input has every input.
func withInput(env []string, input json.RawMessage) []string {
	env = slices.DeleteFunc(env, func(variable string) bool { return strings.HasPrefix(variable, inputEnv+"=") })
	var value string
	if !bytes.HasPrefix(bytes.TrimSpace(input), []byte(`"`)) || json.Unmarshal(input, &value) != nil {
		return env
	}
	if len(value) > MaxInputEnvBytes || strings.Contains(value, "\x00") {
		return env
	}
	return append(env, inputEnv+"="+value)
}

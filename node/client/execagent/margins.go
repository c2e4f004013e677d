package execagent

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
)

// MarginsPrefix replaces [OutputPrefix] in the name of a file that has only the white space around a result, so that
// a second copy does not use up a quota. Its content is a JSON array of the text before and the text after the result.
const MarginsPrefix = OutputPrefix + "margins-"

// marginsOf returns the content of such a file, if the output is the result between white space.
func marginsOf(output []byte, result json.RawMessage) (file []byte, ok bool) {
	before, after, found := bytes.Cut(output, []byte(strings.TrimSuffix(FormatResult(result), "\n")))
	isBlank := len(bytes.TrimSpace(before)) == 0 && len(bytes.TrimSpace(after)) == 0
	if !found || !isBlank || mayHaveLoneSurrogate(output) {
		return nil, false
	}
	file, _ = json.Marshal([2]string{string(before), string(after)}) // strings always marshal
	return file, true
}

// AddMargins returns a command's output, given its result and the content of its file with [MarginsPrefix].
func AddMargins(result json.RawMessage, file []byte) (string, error) {
	var margins [2]string
	if err := json.Unmarshal(file, &margins); err != nil {
		return "", fmt.Errorf("execagent: reading the margins of an output: %w", err)
	}
	return margins[0] + strings.TrimSuffix(FormatResult(result), "\n") + margins[1], nil
}

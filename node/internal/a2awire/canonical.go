package a2awire

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strconv"
	"strings"
)

// enums lists the values of each enum field by number.
var enums = map[string][]string{
	"role":   {"ROLE_UNSPECIFIED", RoleUser, RoleAgent},
	"status": {"TASK_STATE_UNSPECIFIED", StateSubmitted, StateWorking, StateCompleted, StateFailed, StateCanceled, StateInput, StateRejected, StateAuth},
}

var snakeJoint = regexp.MustCompile(`_[a-z]`)

// Canonical rewrites the other spellings that a ProtoJSON parser must accept: field names in snake case, enums as
// numbers and integers as strings. It changes neither the sender's own data and metadata, nor malformed JSON.
func Canonical(b []byte) []byte {
	if !json.Valid(b) {
		return b
	}
	var out []byte
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	for {
		start := d.InputOffset()
		token, err := d.Token()
		if err != nil {
			return out
		}
		written, rest := b[start:d.InputOffset()], b[d.InputOffset():]
		key, isString := token.(string)
		if !isString || !bytes.HasPrefix(bytes.TrimLeft(rest, " \t\r\n"), []byte(":")) {
			out = append(out, written...)
			continue
		}
		out = append(out, snakeJoint.ReplaceAllFunc(written, func(joint []byte) []byte { return bytes.ToUpper(joint[1:]) })...)
		switch key {
		case "data", "metadata", "role", "status", "historyLength", "history_length", "pageSize", "page_size":
			var value json.RawMessage
			_ = d.Decode(&value) // b is valid
			out = append(append(out, ':'), canonicalValue(key, value)...)
		}
	}
}

func canonicalValue(key string, value []byte) []byte {
	if key == "data" || key == "metadata" {
		return value
	}
	n, err := strconv.Atoi(strings.Trim(string(value), `"`))
	switch {
	case err != nil:
		return value
	case n >= 0 && n < len(enums[key]):
		return strconv.AppendQuote(nil, enums[key][n])
	}
	return []byte(strconv.Itoa(n))
}

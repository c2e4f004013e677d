package web

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

// encoding/json runs a state machine for every byte of a raw value, twice when it decodes. For a task with an
// input of a few KiB, that is the largest cost of a request. The functions here keep such inputs away from it,
// and give exactly the same results.

// largeInput is the size from which an input bypasses encoding/json.
const largeInput = 256

// decodeTask is decode for one task. The task's input may alias b.
func decodeTask(b []byte, into *api.TaskSpec) error {
	if from, to := findInput(b); to-from >= largeInput && text.JSON(b[from:to]) == nil {
		var s api.TaskSpec
		if decode(slices.Concat(b[:from], []byte("null"), b[to:]), &s) == nil {
			s.Input = b[from:to:to]
			*into = s
			return nil
		}
	}
	return decode(b, into) // this also gives errors their true positions
}

// findInput returns the extent of the value of the field "input" in the JSON object b. It returns an empty range
// if there is no such field, or if encoding/json might take another field for it. It does not validate b.
func findInput(b []byte) (from, to int) {
	if len(b) < largeInput || b[0] != '{' {
		return 0, 0
	}
	for i := 0; i < len(b) && (i == 0 || b[i] == ','); {
		start := skipSpace(b, i+1)
		end := skipValue(b, start)
		name := b[start:end]
		if i = skipSpace(b, end); i == len(b) || b[i] != ':' || bytes.IndexByte(name, '\\') >= 0 {
			return 0, 0
		}
		start = skipSpace(b, i+1)
		end = skipValue(b, start)
		if bytes.EqualFold(name, []byte(`"input"`)) {
			if to != 0 {
				return 0, 0
			}
			from, to = start, end
		}
		i = skipSpace(b, end)
	}
	return from, to
}

func isSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\r' || c == '\t' }

func skipSpace(b []byte, i int) int {
	for i < len(b) && isSpace(b[i]) {
		i++
	}
	return i
}

// skipValue returns the end of the JSON value that starts at b[i], assuming that it is valid.
func skipValue(b []byte, i int) int {
	for depth := 0; i < len(b); {
		switch c := b[i]; {
		case c == '"':
			i = skipString(b, i)
		case c == '{' || c == '[':
			depth, i = depth+1, i+1
		case depth == 0 && (c == ',' || c == '}' || c == ']' || isSpace(c)):
			return i
		case c == '}' || c == ']':
			depth, i = depth-1, i+1
		default:
			i++
			continue
		}
		if depth == 0 {
			break
		}
	}
	return i
}

// skipString returns the end of the string whose opening quote is b[i].
func skipString(b []byte, i int) int {
	for {
		k := bytes.IndexByte(b[i+1:], '"')
		if k < 0 {
			return len(b)
		}
		i += 1 + k
		slashes := 0
		for b[i-1-slashes] == '\\' {
			slashes++
		}
		if slashes%2 == 0 {
			return i + 1
		}
	}
}

// placeholder stands for an input while a response is encoded. It is never sent, so no payload can contain it.
var placeholder = json.RawMessage(`"` + rand.Text() + `"`)

// encodeJSON is like json.Marshal. It may use the capacity of buf for the result.
func encodeJSON(buf []byte, v any) ([]byte, error) {
	dst := buf[:0]
	var inputs []json.RawMessage
	switch x := v.(type) {
	case api.Leases:
		x.Tasks, inputs = withoutInputs(x.Tasks)
		v = x
	case api.SettleVerdict:
		if x.Next != nil {
			next := *x.Next
			next.Tasks, inputs = withoutInputs(next.Tasks)
			x.Next = &next
			v = x
		}
	}
	b, err := json.Marshal(v)
	if err != nil || len(inputs) == 0 && len(b) > cap(dst) {
		return b, err
	}
	for _, input := range inputs {
		before, after, _ := bytes.Cut(b, placeholder)
		dst, b = appendCompact(append(dst, before...), input), after
	}
	return append(dst, b...), nil
}

// withoutInputs returns a copy of list in which placeholder replaces each large input, and those inputs.
func withoutInputs(list []api.Lease) (_ []api.Lease, inputs []json.RawMessage) {
	for i := range list {
		if input := list[i].Input; len(input) >= largeInput && text.JSON(input) == nil {
			if inputs == nil {
				list = slices.Clone(list)
			}
			inputs, list[i].Input = append(inputs, input), placeholder
		}
	}
	return list, inputs
}

// special marks the bytes in a string that appendCompact must inspect. 0xe2 is the first byte of U+2028 and U+2029.
var special = [256]bool{'"': true, '\\': true, '<': true, '>': true, '&': true, 0xe2: true}

// appendCompact appends the valid JSON b as json.Marshal encodes a raw value: without white space, and with
// <, >, &, U+2028 and U+2029 escaped.
func appendCompact(dst, b []byte) []byte {
	const hex = "0123456789abcdef"
	dst = slices.Grow(dst, len(b))
	done, quoted := 0, false // b[:done] has been handled
	for i := 0; i < len(b); i++ {
		for quoted && !special[b[i]] { // the closing quote ends this loop
			i++
		}
		switch c := b[i]; {
		case c == '"':
			quoted = !quoted
		case c == '\\':
			i++
		case isSpace(c):
			dst, done = append(dst, b[done:i]...), i+1
		case c == '<' || c == '>' || c == '&':
			dst, done = append(append(dst, b[done:i]...), '\\', 'u', '0', '0', hex[c>>4], hex[c&0xf]), i+1
		case c == 0xe2 && b[i+1] == 0x80 && b[i+2]&^1 == 0xa8:
			dst, done = append(append(dst, b[done:i]...), '\\', 'u', '2', '0', '2', hex[b[i+2]&0xf]), i+3
			i += 2
		}
	}
	return append(dst, b[done:]...)
}

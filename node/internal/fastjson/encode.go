package fastjson

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

// largeInput is the size from which an input bypasses encoding/json.
const largeInput = 256

// placeholder stands for an input while a response is encoded. It is never sent, so no payload can contain it.
var placeholder = json.RawMessage(`"` + rand.Text() + `"`)

// Encode is like json.Marshal. It may use the capacity of buf for the result.
func Encode(buf []byte, v any) ([]byte, error) {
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

package ops

import (
	"bytes"
	"encoding/json"
	"regexp"

	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/yamlfile"
)

// startsAsJSON matches a body that is meant to be JSON. YAML would accept some broken JSON, such as a trailing comma.
var startsAsJSON = regexp.MustCompile(`^\s*(\[|\{\s*("|$))`)

// AsJSON returns a request body as JSON. It converts a YAML mapping, and returns any other body unchanged, for the
// JSON decoder to accept or reject. It ignores Content-Type, because curl sends a wrong one by default.
func AsJSON(body []byte) ([]byte, error) {
	if len(bytes.TrimSpace(body)) == 0 || json.Valid(body) || startsAsJSON.Match(body) {
		return body, nil
	}
	converted, err := yamlfile.Data(body)
	if err != nil {
		return nil, problem.MalformedJSON.Errorf("the body is neither JSON nor YAML: %v", err)
	}
	if !bytes.HasPrefix(converted, []byte("{")) {
		return body, nil
	}
	return converted, nil
}

// DecoderWithYAML is like [Decoder], but first applies [AsJSON]. It is for the messages that the Works With Agents
// specifications write in YAML.
func DecoderWithYAML[B any](decode func(b []byte, into *B) error) Option {
	return Decoder(func(b []byte, into *B) error {
		b, err := AsJSON(b)
		if err != nil {
			return err
		}
		return decode(b, into)
	})
}

// Strict is [DecodeStrict] for a [Decoder].
func Strict[B any](b []byte, into *B) error { return DecodeStrict(b, into) }

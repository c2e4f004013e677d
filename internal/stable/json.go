package stable

import "bytes"

var (
	replacement        = []byte("\uFFFD")
	escapedReplacement = []byte(`\ufffd`)
)

// JSON is like [encoding/json.Marshal], but writes each invalid byte of a string as the escape \ufffd. It cannot do that
// for every type, such as one with its own MarshalJSON method; see [EarlierJSON].
func JSON(v any) ([]byte, error) { return marshal(v) }

// EarlierJSON returns what Go 1.26 wrote instead of encoded, if each U+FFFD in it replaces an invalid byte. It reports
// whether that differs. A lookup of stored digests must try both, because [JSON] cannot see into every type.
func EarlierJSON(encoded []byte) ([]byte, bool) {
	if !bytes.Contains(encoded, replacement) {
		return encoded, false
	}
	return bytes.ReplaceAll(encoded, replacement, escapedReplacement), true
}

package execagent

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func FuzzStepOutput(f *testing.F) {
	for _, seed := range []string{"", "text\n", "null", `{"base64":"AA=="}`, "\xff\x00", "\ufeff\u2028<é>", "\xed\xa0\x80"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, output []byte) {
		value := encodeOutput(output)
		if got := decodeOutput(value); !json.Valid(value) || !bytes.Equal(got, output) {
			t.Fatalf("%q is saved as %s and replayed as %q", output, value, got)
		}
	})
}

func TestTextThatJSONInflatesIsSavedAsBase64(t *testing.T) {
	output := bytes.Repeat([]byte("<"), 767<<10)
	if value := encodeOutput(output); len(value) > api.MaxStepValueBytes || !bytes.Equal(decodeOutput(value), output) {
		t.Fatalf("the value has %d bytes, or differs from the output", len(value))
	}
}

func TestValueOfAnSDKIsReplayedAsJSON(t *testing.T) {
	for _, value := range []string{"null", "7", "{}", `{"base64":"AA==","more":1}`} {
		if got := string(decodeOutput([]byte(value))); got != value+"\n" {
			t.Errorf("%s is replayed as %q", value, got)
		}
	}
}

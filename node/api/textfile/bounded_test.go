package textfile

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"
)

type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

func TestEndlessInputIsRefused(t *testing.T) {
	if _, err := ReadAll(endless{}); err == nil || !strings.Contains(err.Error(), "size limit") {
		t.Error(err)
	}
}

func FuzzJSONFile(f *testing.F) {
	for _, s := range []string{"\ufeff{}\r\n", "\xff\xfe[\x00]\x00", "{\n\"\xe9\":1}", "[1,]"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		b, err := ReadAll(bytes.NewReader(in))
		if err == nil {
			b, err = JSON(b)
		}
		if err == nil && !(json.Valid(b) && utf8.Valid(b)) || err != nil && !strings.HasPrefix(err.Error(), "line ") {
			t.Errorf("%q, %v", b, err)
		}
	})
}

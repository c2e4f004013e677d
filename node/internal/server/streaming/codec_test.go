package streaming

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api/wire"
)

func TestJSONListsAreCountedFirst(t *testing.T) {
	items := "[" + strings.Repeat("{},", 100_000) + "{}]"
	for format, message := range map[string]any{
		`{"tasks":%s}`: new(wire.SubmitRequest), `{"settle":%s}`: new(wire.SessionRequest), `{"started":%s}`: new(wire.SessionRequest),
		`{"returned":%s}`: new(wire.SessionRequest), `{"progress":%s}`: new(wire.SessionRequest), `{"hello":{"held":%s}}`: new(wire.SessionRequest),
	} {
		if err := (jsonCodec{wire.PlainJSON}).Unmarshal(fmt.Appendf(nil, format, items), message); !strings.Contains(fmt.Sprint(err), "batch_too_large") {
			t.Errorf("%s: got %v, want batch_too_large", format, err)
		}
	}
}

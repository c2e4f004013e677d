package streaming

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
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

func TestBinaryClaimsAreCountedBeforeDecoding(t *testing.T) {
	for count, want := range map[int]string{api.MaxHeld: "<nil>", maxSessionFields + 1: "batch_too_large"} {
		claims := slices.Repeat([]*pb.Claim{{}}, count)
		for _, request := range []*pb.SessionRequest{{Started: claims}, {Hello: &pb.Hello{Held: claims}}} {
			b, err := proto.Marshal(request)
			if err == nil {
				err = protoCodec{}.Unmarshal(b, new(wire.SessionRequest))
			}
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%d claims: got %v, want %s", count, err, want)
			}
		}
	}
}

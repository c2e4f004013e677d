package streaming

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/wire"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/problem"
)

// jsonCodec is [wire.JSON] with the limits of [fastjson.CheckLists].
type jsonCodec struct{ wire.JSON }

// requestLists has the lists of both kinds of request, with items of about their decoded size.
type requestLists struct {
	Tasks    []api.TaskSpec   `json:"tasks"`
	Settle   []api.Settlement `json:"settle"`
	Started  []api.Held       `json:"started"`
	Returned []api.Held       `json:"returned"`
	Progress []api.Held       `json:"progress"`
	Hello    struct {
		Held []api.Held `json:"held"`
	} `json:"hello"`
}

// Unmarshal implements connect.Codec.
func (c jsonCodec) Unmarshal(b []byte, m any) error {
	if e := fastjson.CheckLists(b, (*requestLists)(nil)); e != nil {
		return e
	}
	return c.JSON.Unmarshal(b, m)
}

// protoCodec is [wire.Proto] with a limit on a session's claims. The codec itself stops at the limit of a batch.
type protoCodec struct{ wire.Proto }

const (
	helloField       = 1
	minFieldBytes    = 2
	maxSessionFields = 2 * api.MaxHeld // of a request and its hello; more than all their valid lists have
)

// Unmarshal implements connect.Codec.
func (c protoCodec) Unmarshal(b []byte, m any) error {
	_, isSession := m.(*wire.SessionRequest)
	if isSession && len(b) > minFieldBytes*maxSessionFields && countFields(b, helloField) > maxSessionFields {
		return problem.BatchTooLarge.Errorf("the message has more than %d items", maxSessionFields).WithHint("split the batch into several messages")
	}
	return c.Proto.Unmarshal(b, m)
}

// countFields counts the fields of a message and of those in its field nested, up to the first invalid one.
func countFields(b []byte, nested protowire.Number) (count int) {
	for len(b) > 0 {
		number, kind, tagSize := protowire.ConsumeTag(b)
		if tagSize < 0 {
			break
		}
		size := protowire.ConsumeFieldValue(number, kind, b[tagSize:])
		if size < 0 {
			break
		}
		if number == nested && kind == protowire.BytesType {
			inner, _ := protowire.ConsumeBytes(b[tagSize:])
			count += countFields(inner, 0)
		}
		count++
		b = b[tagSize+size:]
	}
	return count
}

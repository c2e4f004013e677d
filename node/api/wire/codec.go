package wire

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	pb "github.com/quorate/quorate/node/api/quoratev1"
)

// Proto is a Connect codec for binary messages.
type Proto struct{}

// Name implements connect.Codec.
func (Proto) Name() string { return "proto" }

// Marshal implements connect.Codec.
func (Proto) Marshal(m any) ([]byte, error) { return Proto{}.MarshalAppend(nil, m) }

// MarshalAppend is like Marshal, but appends to dst. Connect uses it to reuse buffers.
func (Proto) MarshalAppend(dst []byte, m any) ([]byte, error) {
	switch m := m.(type) {
	case *SubmitRequest:
		return m.append(dst)
	case *SubmitResponse:
		return m.append(dst)
	case *SessionRequest: // must precede proto.Message, which these types embed
		return m.append(dst)
	case *SessionResponse:
		return m.append(dst)
	case proto.Message:
		return proto.MarshalOptions{}.MarshalAppend(dst, m)
	}
	return nil, errForeign(m)
}

// Unmarshal implements connect.Codec. It does not retain b.
func (Proto) Unmarshal(b []byte, m any) error {
	var err error
	switch m := m.(type) {
	case *SubmitRequest:
		err = m.read(b)
	case *SubmitResponse:
		err = m.read(b)
	case *SessionRequest:
		err = m.read(b)
	case *SessionResponse:
		err = m.read(b)
	case proto.Message:
		err = proto.Unmarshal(b, m)
	default:
		err = errForeign(m)
	}
	return err
}

func errForeign(m any) error { return fmt.Errorf("wire: %T is not a message type", m) }

// JSON is a Connect codec for JSON messages. Its value is the codec name.
type JSON string

// Names of [JSON].
const (
	PlainJSON JSON = "json"
	UTF8JSON  JSON = "json; charset=utf-8"
)

// Name implements connect.Codec.
func (c JSON) Name() string { return string(c) }

// Marshal implements connect.Codec.
func (JSON) Marshal(m any) ([]byte, error) {
	switch m := m.(type) {
	case *SubmitResponse:
		return protojson.Marshal(m.message())
	case *SessionResponse:
		return protojson.Marshal(m.message())
	case proto.Message:
		return protojson.Marshal(m)
	}
	return nil, errForeign(m)
}

// Unmarshal implements connect.Codec.
func (JSON) Unmarshal(b []byte, m any) error {
	if len(b) == 0 {
		return errors.New("wire: an empty message is not JSON")
	}
	lenient := protojson.UnmarshalOptions{DiscardUnknown: true} // newer clients may send unknown fields
	switch m := m.(type) {
	case *SubmitRequest:
		var x pb.SubmitRequest
		if err := lenient.Unmarshal(b, &x); err != nil {
			return err
		}
		m.from(&x)
		return nil
	case *SessionRequest:
		var x pb.SessionRequest
		if err := lenient.Unmarshal(b, &x); err != nil {
			return err
		}
		m.from(&x)
		return nil
	case proto.Message:
		return lenient.Unmarshal(b, m)
	}
	return errForeign(m)
}

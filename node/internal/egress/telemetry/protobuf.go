package telemetry

import (
	"encoding/hex"
	"math"

	"google.golang.org/protobuf/encoding/protowire"
)

// message is an encoded protobuf message. The field numbers in this file are those of opentelemetry-proto.
type message []byte

func (m message) bytes(field protowire.Number, b []byte) message {
	return protowire.AppendBytes(protowire.AppendTag(m, field, protowire.BytesType), b)
}

func (m message) text(field protowire.Number, s string) message {
	if s == "" {
		return m
	}
	return m.bytes(field, []byte(s))
}

func (m message) id(field protowire.Number, digits string) message {
	b, _ := hex.DecodeString(digits) // validated or generated
	return m.text(field, string(b))
}

func (m message) varint(field protowire.Number, v uint64) message {
	return protowire.AppendVarint(protowire.AppendTag(m, field, protowire.VarintType), v)
}

func (m message) fixed(field protowire.Number, v uint64) message {
	return protowire.AppendFixed64(protowire.AppendTag(m, field, protowire.Fixed64Type), v)
}

func (m message) attributes(field protowire.Number, list []attribute) message {
	for _, a := range list {
		var v message
		switch {
		case a.Value.Int != nil:
			v = v.varint(3, uint64(*a.Value.Int))
		case a.Value.Double != nil:
			v = v.fixed(4, math.Float64bits(*a.Value.Double))
		case a.Value.Bool:
			v = v.varint(2, 1)
		default:
			v = v.text(1, a.Value.String)
		}
		m = m.bytes(field, message{}.text(1, a.Key).bytes(2, v))
	}
	return m
}

// encodeProtobuf returns an ExportTraceServiceRequest.
func encodeProtobuf(r resource, sc scope, batch []*span) []byte {
	spans := message{}.bytes(1, message{}.text(1, sc.Name).text(2, sc.Version))
	for _, s := range batch {
		m := message{}.id(1, s.Trace).id(2, s.ID).text(3, s.State).id(4, s.Parent).text(5, s.Name).varint(6, uint64(s.Kind))
		m = m.fixed(7, uint64(s.Start)).fixed(8, uint64(s.End)).attributes(9, s.Attributes)
		spans = spans.bytes(2, m.bytes(15, message{}.text(2, s.Status.Message).varint(3, uint64(s.Status.Code))))
	}
	return message{}.bytes(1, message{}.bytes(1, message{}.attributes(1, r.Attributes)).bytes(2, spans))
}

// field returns the encoded value of a field, or nil if m is malformed before it or lacks it.
func (m message) field(want protowire.Number, kind protowire.Type) []byte {
	for len(m) > 0 {
		number, typ, size := protowire.ConsumeField(m)
		if size < 0 {
			break
		}
		if _, _, tag := protowire.ConsumeTag(m); number == want && typ == kind {
			return m[tag:size]
		}
		m = m[size:]
	}
	return nil
}

func parseProtobufResponse(b message) partialSuccess {
	partial, _ := protowire.ConsumeBytes(b.field(1, protowire.BytesType))
	rejected, _ := protowire.ConsumeVarint(message(partial).field(1, protowire.VarintType))
	text, _ := protowire.ConsumeString(message(partial).field(2, protowire.BytesType))
	return partialSuccess{int64(rejected), text}
}

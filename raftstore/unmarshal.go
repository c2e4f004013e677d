package raftstore

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Protobuf field numbers of raftpb.Message.Entries and raftpb.Entry.
const (
	messageEntries protowire.Number = 7

	entryType  protowire.Number = 1
	entryTerm  protowire.Number = 2
	entryIndex protowire.Number = 3
	entryData  protowire.Number = 4
)

var errEntry = errors.New("malformed entry")

// receivedEntry is an entry together with the storage for its pointer fields.
type receivedEntry struct {
	pb.Entry
	typ         pb.EntryType
	term, index uint64
}

// unmarshal decodes a message whose entry data aliases b. The generated code copies that data,
// which would be a tenth of a follower's allocations.
func unmarshal(b []byte, m *pb.Message) error {
	options := proto.UnmarshalOptions{DiscardUnknown: true}
	var room [128]byte
	rest := room[:0] // all fields except the entries
	var entries [][]byte
	for at := b; len(at) > 0; {
		number, typ, n := protowire.ConsumeTag(at)
		if n < 0 {
			return protowire.ParseError(n)
		}
		if number == messageEntries && typ == protowire.BytesType {
			v, k := protowire.ConsumeBytes(at[n:])
			if k < 0 {
				return protowire.ParseError(k)
			}
			entries, at = append(entries, v), at[n+k:]
			continue
		}
		k := protowire.ConsumeFieldValue(number, typ, at[n:])
		if k < 0 {
			return protowire.ParseError(k)
		}
		rest, at = append(rest, at[:n+k]...), at[n+k:]
	}
	if err := options.Unmarshal(rest, m); err != nil || len(entries) == 0 {
		return err
	}
	list := make([]receivedEntry, len(entries))
	m.Entries = make([]*pb.Entry, len(entries))
	for i := range list {
		if err := list[i].read(entries[i]); err != nil {
			return err
		}
		m.Entries[i] = &list[i].Entry
	}
	return nil
}

func (e *receivedEntry) read(b []byte) error {
	for len(b) > 0 {
		number, typ, n := protowire.ConsumeTag(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		b = b[n:]
		switch {
		case typ == protowire.VarintType && number <= entryIndex:
			var v uint64
			if v, n = protowire.ConsumeVarint(b); n < 0 {
				return protowire.ParseError(n)
			}
			switch number {
			case entryType:
				e.typ = pb.EntryType(v)
				e.Type = &e.typ
			case entryTerm:
				e.term = v
				e.Term = &e.term
			case entryIndex:
				e.index = v
				e.Index = &e.index
			}
		case typ == protowire.BytesType && number == entryData:
			var v []byte
			if v, n = protowire.ConsumeBytes(b); n < 0 {
				return protowire.ParseError(n)
			}
			e.Data = v[:len(v):len(v)]
		case number <= entryData:
			return errEntry
		default:
			if n = protowire.ConsumeFieldValue(number, typ, b); n < 0 {
				return protowire.ParseError(n)
			}
		}
		b = b[n:]
	}
	return nil
}

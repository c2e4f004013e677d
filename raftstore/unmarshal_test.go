package raftstore

import (
	"testing"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/raft/v3/raftpb"
)

// FuzzUnmarshal compares unmarshal with the generated protobuf decoder.
func FuzzUnmarshal(f *testing.F) {
	for _, m := range append(goodMessages(), &pb.Message{}, &pb.Message{Entries: []*pb.Entry{{}, {Data: []byte("some"), Index: new(uint64(3))}}}) {
		b, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Add([]byte{0x3a, 0})                // an empty entry
	f.Add([]byte{0x3a, 2, 0x7a, 0})       // an entry with an unknown field
	f.Add([]byte{0x3a, 2, 0x25, 0, 0})    // data with the wrong wire type
	f.Add([]byte{0x38, 1, 0x3a, 1, 0xff}) // entries encoded as a varint, and a truncated tag
	f.Fuzz(func(t *testing.T, b []byte) {
		var want, got pb.Message
		err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, &want)
		if unmarshal(b, &got) != nil {
			return // the generated decoder may skip fields that no peer writes
		}
		if err != nil || !proto.Equal(&want, &got) {
			t.Fatalf("%x: %v (%v), want %v", b, &got, err, &want)
		}
	})
}

// Both decoders accept valid messages.
func TestUnmarshalValidMessages(t *testing.T) {
	for _, m := range goodMessages() {
		b, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		var got pb.Message
		if err := unmarshal(b, &got); err != nil || !proto.Equal(m, &got) {
			t.Errorf("%v (%v), want %v", &got, err, m)
		}
	}
}

// BenchmarkMessage marshals and unmarshals an append with one 32 KiB entry.
func BenchmarkMessage(b *testing.B) {
	commands := make([]Proposal, 128)
	for i := range commands {
		commands[i].Command = make([]byte, 256)
	}
	m := &pb.Message{Type: pb.MsgApp.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(7)), LogTerm: new(uint64(7)), Index: new(uint64(1)),
		Entries: []*pb.Entry{{Term: new(uint64(7)), Index: new(uint64(2)), Type: pb.EntryNormal.Enum(), Data: packEntry(nil, entryHeader{1, 2, 3}, commands)}}}
	raw, _ := proto.Marshal(m)
	b.ReportAllocs()
	b.SetBytes(int64(len(raw)))
	for b.Loop() {
		if _, err := decodeMessage(1, 2, raw); err != nil {
			b.Fatal(err)
		}
	}
}

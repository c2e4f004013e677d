package mcpwire

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

// split returns all pieces of a stream, and the whole events among them.
func split(stream string) (pieces, events []string) {
	r := NewEventReader(strings.NewReader(stream))
	for {
		event, whole, err := r.Next()
		pieces = append(pieces, string(event))
		if whole {
			events = append(events, string(event))
		}
		if err != nil {
			return pieces, events
		}
	}
}

func TestEventReader(t *testing.T) {
	largest := "data:" + strings.Repeat("x", MaxEventBytes-len("data:\n\n")) + "\n\n"
	for stream, want := range map[string][]string{
		": ping\nid: 1\n: c\ndata:\n\nid: 2\n": {": ping\n", "id: 1\n: c\ndata:\n\n"},
		"id: 1\r\ndata:\r\n\r\nid\r\r":         {"id: 1\r\ndata:\r\n\r", "\n", "id\r\r"},
		largest:                                {largest},
		"id\n" + largest + "id: 2\n\n":         {"id: 2\n\n"},
	} {
		if pieces, got := split(stream); !slices.Equal(got, want) || strings.Join(pieces, "") != stream {
			t.Errorf("%.60q: got %.60q, want %.60q and every byte", stream, got, want)
		}
	}
}

// No byte is lost, and an edit changes one field of one event.
func FuzzEvents(f *testing.F) {
	f.Add("id: 1\r\ndata: a\r\ndata\r\n\r\n:\nid\ndata:b\rid:2\n\n")
	f.Fuzz(func(t *testing.T, stream string) {
		pieces, events := split(stream)
		if got := strings.Join(pieces, ""); got != stream {
			t.Fatalf("got %q, want the stream", got)
		}
		for _, text := range events {
			event := Event(text)
			if _, found := event.Field("id"); !found {
				continue
			}
			edited := event.With("id", []byte("new"))
			id, _ := edited.Field("id")
			got, _ := edited.Field("data")
			want, _ := event.Field("data")
			if _, again := split(string(edited)); len(again) != 1 || string(id) != "new" || !bytes.Equal(got, want) {
				t.Fatalf("%q: got %q, want one event with the new ID and the same data", event, edited)
			}
		}
	})
}

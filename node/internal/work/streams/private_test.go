package streams

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestTicketReadsAValueThatListsNoPrivateMember(t *testing.T) {
	for _, list := range []string{`null`, `[]`, `"x"`} {
		data := `{"name":"rules","value":{"!private":` + list + `,"x":1}}`
		event := Event{Type: api.StreamEventStep, Data: []byte(data)}
		if got := string(event.ForTicket().Data); got != data {
			t.Errorf("list %s: got %s, want %s", list, got, data)
		}
	}
}

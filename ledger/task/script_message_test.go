package task

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger/shard"
)

func (s *script) messageCommand(name, agent string) shard.Command {
	to := s.Text("to", "w2")
	switch name {
	case "message":
		return &MessageSend{ID: s.Text("id", ""), To: to, From: agent, Envelope: []byte(strings.Repeat(s.Text("says", "1"), int(s.Num("times", 1)))), Millis: s.Num("for", 1000), Fleet: s.Text("fleet", "")}
	case "read":
		return &MessageRead{To: to, IDs: s.List("id"), Fleet: s.Text("fleet", "")}
	case "messages-due":
		return &MessagesDue{}
	}
	return nil
}

func (s *script) messages() string {
	var b strings.Builder
	s.tasks.Messages(s.Text("to", "w2"), func(m *Message) bool {
		fmt.Fprintf(&b, "%d %s from %s says %s until %d\n", m.Number, m.ID, m.From, m.Envelope, m.EndMillis)
		return true
	})
	next, _ := s.tasks.MessagesEnd()
	fmt.Fprintf(&b, "next end %d, news %v\n", next, s.tasks.TakeMailNews())
	return b.String()
}

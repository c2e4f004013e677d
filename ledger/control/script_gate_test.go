package control

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger/shard"
)

func (s *controlScript) documentCommand(name string) shard.Command {
	id := s.Text("name", "gate/review")
	switch name {
	case "document":
		return &DocumentPut{Name: id, Text: []byte(s.Text("text", "")), By: s.Text("by", "")}
	case "document-remove":
		return &DocumentRemove{Name: id, By: s.Text("by", "")}
	}
	return nil
}

func (s *controlScript) showDocuments(b *strings.Builder, cmd string) bool {
	if cmd != "documents" {
		return false
	}
	for _, class := range []string{ClassBlueprint, ClassGate} {
		for _, x := range s.control.Documents(class) {
			fmt.Fprintf(b, "%s %s by %s at %d\n", x.Name, x.Text, x.By, x.Millis)
		}
	}
	return true
}

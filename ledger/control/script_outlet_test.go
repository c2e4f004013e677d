package control

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger/shard"
)

func (s *controlScript) outletCommand(name string) shard.Command {
	id, sealed := s.Text("name", "webhook/ci"), []byte(s.Text("sealed", ""))
	switch name {
	case "outlet":
		return &OutletPut{Outlet{Name: id, About: []byte(s.Text("about", "")), Fleet: s.Text("fleet", ""), Key: s.Text("key", ""), Sealed: sealed, By: s.Text("by", "")}}
	case "outlet-remove":
		return &OutletRemove{Name: id, By: s.Text("by", "")}
	case "outlet-sent":
		return &OutletSent{Name: id, Sent: Sent{Shard: uint32(s.Num("shard", 1)), Seq: uint64(s.Num("seq", 0)), Mark: s.Text("mark", ""), Tries: uint64(s.Num("tries", 0)), Why: s.Text("why", "")}}
	case "outlet-reseal":
		return &SecretReseal{Name: id, Was: sha256.Sum256([]byte(s.Text("was", ""))), Key: s.Text("key", ""), Sealed: sealed}
	}
	return nil
}

func (s *controlScript) showOutlets(b *strings.Builder, cmd string) bool {
	if cmd != "outlets" {
		return false
	}
	for _, x := range s.control.Outlets() {
		fmt.Fprintf(b, "%s %s sealed as %q with %q by %s at %d", x.Name, x.About, x.Sealed, x.Key, x.By, x.Millis)
		for _, p := range x.Sent {
			fmt.Fprintf(b, ", shard %d at %d %s tries %d %s", p.Shard, p.Seq, p.Mark, p.Tries, p.Why)
		}
		b.WriteByte('\n')
	}
	return true
}

package ledger

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// fullOutletCommands returns each webhook command with every field set.
func fullOutletCommands() []Command {
	sent := Sent{Shard: 3, Seq: 41, Offset: 1 << 33, Hash: [32]byte{1, 31: 2}, Mark: "completed 7", Tries: 2, Millis: 1_790_000_000_000, Lost: 5, Why: "503"}
	return []Command{
		&OutletPut{Outlet{Name: "webhook/ci", Fleet: "fleet", About: []byte(`{"url":"https://ci.example"}`), Key: "sha256:01", Sealed: []byte{1, 2}, By: "ann",
			Millis: 1_790_000_000_000, Sent: []Sent{sent}}},
		&OutletRemove{Name: "webhook/ci", By: "ann"},
		&OutletSent{Name: "webhook/ci", Sent: sent},
		&OutletProgress{Name: "webhook/ci", Sent: sent, Done: []uint64{38}, Lost: []uint64{7}, Put: []Undelivered{{Outlet: "webhook/ci", EventRef: EventRef{3, 40}, Offset: 1 << 32,
			Previous: [32]byte{3}, Index: 77, Verb: "fail", Task: "t1", Fleet: "fleet", Dead: true, Round: 1, Tries: 5, Millis: 1_790_000_000_000, NextMillis: 1_790_000_001_000, Why: "400"}}},
		&OutletRedeliver{Name: "webhook/ci", Fleet: "fleet", Events: []EventRef{{3, 40}}, Discard: true, By: "ann"},
	}
}

func (s *script) outletCommand(name string) Command {
	id, sealed := s.text("name", "webhook/ci"), []byte(s.text("sealed", ""))
	switch name {
	case "outlet":
		return &OutletPut{Outlet{Name: id, About: []byte(s.text("about", "")), Fleet: s.text("fleet", ""), Key: s.text("key", ""), Sealed: sealed, By: s.text("by", "")}}
	case "outlet-remove":
		return &OutletRemove{Name: id, By: s.text("by", "")}
	case "outlet-sent":
		return &OutletSent{Name: id, Sent: Sent{Shard: uint32(s.num("shard", 1)), Seq: uint64(s.num("seq", 0)), Mark: s.text("mark", ""), Tries: uint64(s.num("tries", 0)), Why: s.text("why", "")}}
	case "outlet-reseal":
		return &SecretReseal{Name: id, Was: sha256.Sum256([]byte(s.text("was", ""))), Key: s.text("key", ""), Sealed: sealed}
	}
	return nil
}

func (s *script) showOutlets(b *strings.Builder, cmd string) bool {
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

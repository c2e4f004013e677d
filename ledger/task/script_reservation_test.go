package task

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger/shard"
)

func (s *script) reservationCommand(name string, id shard.TaskID, agent string) shard.Command {
	switch name {
	case "reserve":
		c := &Reserve{Now: s.Has("now-or-never"), Reservation: Reservation{ID: id, Fleet: s.Text("fleet", "f"), Repository: s.Text("repo", ""), Tree: s.Text("tree", ""),
			Shared: s.Has("shared"), Strict: s.Has("strict"), Across: s.Has("across"), Agent: agent, Session: s.Text("session", ""), Reason: s.Text("reason", ""),
			Millis: s.Num("for", 1000), Trust: uint32(s.Num("trust", 0))}}
		if s.Has("paths") {
			c.Repository = s.Text("repo", "shop")
		}
		if v := s.Text("task", ""); v != "" {
			c.Task = s.idOf(v)
		}
		for p := range strings.FieldsSeq(strings.NewReplacer(",", " ").Replace(s.Text("paths", s.Text("name", "")))) {
			c.Things = append(c.Things, Thing{p, strings.ToLower(p)})
		}
		return c
	case "prolong":
		return &Prolong{ID: id, Millis: s.Num("for", 1000)}
	case "unreserve":
		return &Unreserve{IDs: s.ids(s.Args["id"]), By: s.Text("by", ""), Reason: s.Text("reason", "")}
	case "pass-reservations":
		return &PassReservations{Task: s.idOf(s.Text("task", "")), From: s.Text("from", ""), To: agent, Millis: s.Num("for", 0)}
	case "reservations-due":
		return &ReservationsDue{}
	}
	return nil
}

// reservations lists held and queued reservations and the agents present.
func (s *script) reservations() string {
	var b strings.Builder
	list, _ := s.tasks.Reservations(shard.TaskID{}, 100, func(*Reservation) bool { return true })
	for i := range list {
		x := &list[i]
		fmt.Fprintf(&b, "%s epoch=%d %s until %d", s.label(x.ID), x.Epoch, x.Agent, x.EndMillis)
		bars, beside := s.tasks.Around(x, 10)
		for k := range bars {
			fmt.Fprintf(&b, " after=%s", s.label(bars[k].ID))
		}
		for k := range beside {
			fmt.Fprintf(&b, " beside=%s", s.label(beside[k].ID))
		}
		b.WriteString("\n")
	}
	return b.String()
}

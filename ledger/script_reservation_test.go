package ledger

import (
	"fmt"
	"strings"
)

// fullReservationCommands returns each reservation command with every field set.
func fullReservationCommands(id, task TaskID) []Command {
	return []Command{
		&Reserve{Now: true, Reservation: Reservation{ID: id, Fleet: "fleet", Repository: "github.com/acme/shop", Things: []Thing{{"src/App.tsx", "src/app.tsx"}, {"docs/**", "docs/**"}},
			Tree: "n1:/shop", Shared: true, Strict: true, Agent: "w1", Task: task, Session: "s1", Reason: "the cart", Millis: 600_000, Trust: 818}},
		&Prolong{ID: id, Millis: 600_000},
		&Unreserve{IDs: []TaskID{id, task}, By: "ann", Reason: "it is gone"},
		&ReservationsDue{},
		&PassReservations{Task: task, From: "w1", To: "w2", Millis: 600_000},
		&Consent{ID: id, By: "ann", Digest: [32]byte{1, 31: 2}, Reason: "fine"},
		&FleetAutonomy{Fleet: "fleet", Remove: true, Score: 600, By: "ann"},
		&FleetReservations{Fleet: "fleet", Remove: true, Strict: true, By: "ann"},
	}
}

func (s *script) reservationCommand(name string, id TaskID, agent string) Command {
	switch name {
	case "reserve":
		c := &Reserve{Now: s.has("now-or-never"), Reservation: Reservation{ID: id, Fleet: s.text("fleet", "f"), Repository: s.text("repo", ""), Tree: s.text("tree", ""),
			Shared: s.has("shared"), Strict: s.has("strict"), Across: s.has("across"), Agent: agent, Session: s.text("session", ""), Reason: s.text("reason", ""),
			Millis: s.num("for", 1000), Trust: uint32(s.num("trust", 0))}}
		if s.has("paths") {
			c.Repository = s.text("repo", "shop")
		}
		if v := s.text("task", ""); v != "" {
			c.Task = s.idOf(v)
		}
		for p := range strings.FieldsSeq(strings.NewReplacer(",", " ").Replace(s.text("paths", s.text("name", "")))) {
			c.Things = append(c.Things, Thing{p, strings.ToLower(p)})
		}
		return c
	case "prolong":
		return &Prolong{ID: id, Millis: s.num("for", 1000)}
	case "unreserve":
		return &Unreserve{IDs: s.ids(s.args["id"]), By: s.text("by", ""), Reason: s.text("reason", "")}
	case "pass-reservations":
		return &PassReservations{Task: s.idOf(s.text("task", "")), From: s.text("from", ""), To: agent, Millis: s.num("for", 0)}
	case "reservations-due":
		return &ReservationsDue{}
	}
	return nil
}

// reservations lists held and queued reservations and the agents present.
func (s *script) reservations() string {
	var b strings.Builder
	list, _ := s.tasks.Reservations(TaskID{}, 100, func(*Reservation) bool { return true })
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

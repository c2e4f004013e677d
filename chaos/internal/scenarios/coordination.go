package scenarios

import (
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
)

func (s *scenario) reservation(r api.Reservation) api.Reservation {
	return must(s.admin.Reservation(s.ctx, r.ReservationID, 0))
}

// reservations queues shared and exclusive requests for overlapping paths, and releases them one by one.
func (s *scenario) reservations() {
	request := func(agent, mode, path string) api.NewReservation {
		return api.NewReservation{AgentID: s.fleet + "." + agent, FleetID: s.fleet, Repository: s.fleet, Paths: []string{path}, Mode: mode, TTLSeconds: time.Hour.Seconds()}
	}
	var queue []api.Reservation
	for _, r := range []api.NewReservation{request("a", "shared", "src/"), request("b", "shared", "src/cart.go"),
		request("c", "exclusive", "src/*.go"), request("d", "shared", "src/cart.go")} {
		queue = append(queue, must(s.admin.Reserve(s.ctx, r, 0)))
		s.sleep(pollInterval) // simultaneous requests are ordered by trust
	}
	docs := must(s.admin.Reserve(s.ctx, request("c", "exclusive", "notes/"), 0))
	s.expect("a reservation of other files", docs.State, api.ReservationHeld)
	s.expectRefusal("a deadlock", errOf(s.admin.Reserve(s.ctx, request("a", "exclusive", "notes/a.md"), 0)), "circular_wait")
	impatient := request("e", "shared", "notes/a.md")
	impatient.NoWait = true
	s.expectRefusal("a conflict without a wait", errOf(s.admin.Reserve(s.ctx, impatient, 0)), "reserved")
	var epoch uint64
	for i, want := range []string{"held held waiting waiting", "held waiting waiting", "held waiting", "held"} {
		var states []string
		for _, r := range queue[i:] {
			states = append(states, s.reservation(r).State)
		}
		s.expect("the queue", strings.Join(states, " "), want)
		granted := s.reservation(queue[i]).Epoch
		s.expect("the epoch has not risen", i > 1 && granted <= epoch, false)
		epoch = granted
		check(s.admin.Release(s.ctx, queue[i].ReservationID, ""))
	}
	brief := request("e", "exclusive", "notes/a.md")
	brief.TTLSeconds = 3
	if err := errOf(s.admin.Reserve(s.ctx, brief, 0)); codeOf(err) != "reservation_not_found" { // it can expire before the response
		check(err)
	}
	next := must(s.admin.Reserve(s.ctx, request("f", "exclusive", "notes/**"), 0))
	check(s.admin.Release(s.ctx, docs.ReservationID, ""))
	s.eventually("the reservation behind one that expires", func() any { return s.reservation(next).State }, api.ReservationHeld)
	s.keep("the last reservation", func() any { return s.reservation(next).State })
}

// mail sends, repeats and reads messages for one name in two fleets.
func (s *scenario) mail() {
	other := s.fleet + ".other"
	send := func(fleet, id string, ttl time.Duration) {
		must(s.admin.SendMessage(s.ctx, api.Envelope{FleetID: fleet, MessageID: id, TTLSeconds: ttl.Seconds(), Sender: api.Correspondent{Person: "admin"},
			Recipient: api.Correspondent{Person: s.fleet}, Message: api.MessageBody{Payload: jsonOf(map[string]string{"text": id})}}))
	}
	inbox := func(fleet string) (ids []string) {
		for _, m := range must(s.admin.Messages(s.ctx, api.MessageFilter{FleetID: fleet, Recipient: s.fleet})).Messages {
			s.expect("a message's payload", m.Message.Payload, jsonOf(map[string]string{"text": m.MessageID}))
			ids = append(ids, m.MessageID)
		}
		return ids
	}
	for _, id := range []string{"c", "a", "c", "b"} {
		send(s.fleet, id, day)
	}
	send(other, "a", day)
	send(other, "brief", 2*time.Second)
	s.expect("the inbox", inbox(s.fleet), "[c a b]")
	check(s.admin.ReadFleetMessages(s.ctx, s.fleet, s.fleet, "a"))
	both := func() any { return [][]string{inbox(s.fleet), inbox(other)} }
	s.eventually("both inboxes", both, "[[c b] [a]]")
	s.keep("both inboxes", both)
}

// election lets two agents stand for a fleet's leadership, which passes on only when the leader resigns.
func (s *scenario) election() {
	stand := func(agent string) api.FleetLeader {
		return must(s.admin.StandForLeader(s.ctx, api.Candidacy{FleetID: s.fleet, AgentID: agent, LeaseSeconds: time.Hour.Seconds()}, 0))
	}
	first := s.fleet + ".first"
	second := s.fleet + ".second"
	for _, agent := range []string{first, second} {
		must(s.admin.Register(s.ctx, api.Manifest{AgentID: agent, FleetID: s.fleet, Capabilities: []api.Capability{{Action: "lead", Target: s.fleet}}}))
	}
	s.eventually("the first leader", func() any { return stand(first).LeaderID }, first)
	term := stand(first).Term
	for range 2 {
		s.expect("the leader, as its rival sees it", stand(second).LeaderID, first)
		s.sleep(quietPeriod)
	}
	repeatable(errOf(s.admin.Resign(s.ctx, s.fleet, first)), "not_the_leader")
	s.eventually("the second leader", func() any { return stand(second).LeaderID }, second)
	s.expect("the term has risen", stand(second).Term > term, true)
}

package scenarios

import (
	"net/http"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// progressTicket reads a workflow's stream with both kinds of ticket. A progress ticket gets only the published values
// and the streamed text. It gets the text of a running step too, but not the rest of the value that the step then saves.
func (s *scenario) progressTicket() {
	s.serve(func(a *attempt) any {
		a.save(api.StepRequest{Name: "draft", Value: jsonOf("private-step")})
		a.save(api.StepRequest{Name: "reply", Value: jsonOf("public-text"), Streamed: true})
		for !s.hasNoted("read") {
			a.renew()
			// A node may lose the text, so it is sent again. The reader checks the effect.
			_, _ = a.client.AppendLog(s.ctx, a.TaskID, api.LogPiece{AgentID: a.agent, Epoch: a.Epoch, Step: "thought", Text: "live-text"})
			s.sleep(pollInterval)
		}
		a.save(api.StepRequest{Name: "thought", Value: jsonOf("live-text private-rest")})
		a.publish("public-value")
		return "private-result"
	})
	id := s.submit("main")
	other := s.submit("other", unserved)
	ticket := func(scope string) string {
		return must(s.admin.Ticket(s.ctx, id, api.TicketRequest{Scope: scope, TTLSeconds: api.MaxTicketTTL.Seconds()})).Ticket
	}
	request := func(path, ticket string) plainRequest {
		return plainRequest{method: http.MethodGet, path: "/v1/tasks/" + path + "?ticket=" + ticket}
	}
	read := func(path, ticket string) plainResponse { return s.sendPlain(request(path, ticket)) }
	visible := func(ticket string) (found []string) {
		var stream plainResponse
		s.eventually("the end of the stream", func() any { // a node that loses its leader asks the reader to reconnect
			stream = read(id+"/stream", ticket)
			s.expect("a valid ticket", stream.code, accepted)
			return strings.Contains(stream.body, "event: "+api.StreamEventEnd)
		}, true)
		for _, part := range []string{"private-step", "private-rest", "private-result", "public-text", "public-value"} {
			if strings.Contains(stream.body, part) {
				found = append(found, part)
			}
		}
		return found
	}
	progress := ticket(api.TicketScopeProgress)
	live := request(id+"/stream", progress)
	live.endless = true
	s.eventually("a progress ticket reads the text of a running step", func() any {
		events := s.sendPlain(live).body
		s.expect("a progress ticket reads a step of a running task", strings.Contains(events, "private-step"), false)
		return strings.Contains(events, "live-text")
	}, true)
	s.note("read")
	s.await(id, "completed")
	s.expect("the stream of a progress ticket", visible(progress), "[public-text public-value]")
	s.expect("the stream of a full ticket", visible(ticket("")), "[private-step private-rest private-result public-text public-value]")
	s.expect("a file with a progress ticket", read(id+"/files/data", progress).code, "ticket_refused")
	s.expect("another task's stream", read(other+"/stream", progress).code, "ticket_refused")
	s.cancel(other)
}

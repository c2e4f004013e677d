package scenarios

import (
	"net/http"
	"sync"

	"github.com/quorate/quorate/node/api"
)

// heldFormat sends a request for each feature of formats 8 and 9 while an older format is held, and again after the
// upgrade. A node that accepted it early would drop the new field, or store what an older release cannot read.
func (s *scenario) heldFormat() {
	requests := s.newFeatures()
	if s.load.cfg.FormatHeld() {
		var senders sync.WaitGroup // a node waits for the format before it refuses
		for feature, request := range requests {
			senders.Go(func() {
				defer s.recoverAbort()
				code := s.sendPlain(request).code
				if s.load.cfg.FormatHeld() {
					s.expect(feature+" under a held format", code, upgradeNotFinished)
				}
			})
		}
		senders.Wait()
	}
	s.awaitNewestFormat()
	for feature, request := range requests {
		s.eventually(feature+" after the upgrade", func() any { return s.sendPlain(request).code }, accepted)
	}
	for _, t := range s.list(api.TaskFilter{}) {
		s.cancel(t.TaskID)
	}
}

// newFeatures returns requests that need format 8 or 9, and that can be repeated in any order.
func (s *scenario) newFeatures() map[string]plainRequest {
	request := func(method, path string, body any) plainRequest {
		r := plainRequest{method: method, path: path, header: s.adminHeader(), needsFormat: true}
		if body != nil {
			r.body = text(jsonOf(body))
		}
		return r
	}
	task := s.submit("plain", unserved)
	retention := api.Retention{TasksMillis: day.Milliseconds(), KeysMillis: day.Milliseconds(), ExtensionMillis: new(day.Milliseconds())}
	requests := map[string]plainRequest{
		"a task's customer":          request(http.MethodPost, "/v1/tasks", s.spec("named", unserved, forCustomer("ann"))),
		"the filter customer":        request(http.MethodGet, "/v1/tasks?customer=ann&fleet_id="+s.fleet, nil),
		"the filter no_parent":       request(http.MethodGet, "/v1/tasks?no_parent=true&fleet_id="+s.fleet, nil),
		"costs by customer":          request(http.MethodGet, "/v1/costs?by=customer&fleet_id="+s.fleet, nil),
		"a budget for each customer": request(http.MethodPut, "/v1/budgets/"+s.fleet, api.Budget{FleetID: s.fleet, EachCustomer: true, Calls: 1}),
		"an extension of retention":  request(http.MethodPut, "/v1/fleets/"+s.fleet+"/retention", retention),
		"a progress ticket":          request(http.MethodPost, "/v1/tasks/"+task+"/tickets", api.TicketRequest{Scope: api.TicketScopeProgress}),
	}
	if s.load.cfg.Secure {
		credential := s.credential("model", "mock=0/1000 ultrafast=0/6000")
		requests["a price option"] = request(http.MethodPut, "/v1/credentials/"+credential.Name, credential)
	}
	return requests
}

//go:build integration

package clustertest_test

import (
	"encoding/json"

	"github.com/quorate/quorate/node/api"
)

func init() {
	starts = append(starts,
		start{name: "taken by a link", operations: []string{"link_connect", "link_status", "link_lease", "link_compare"},
			create: func(s *scene) bool { return s.submit(s.spec()) }, obtain: (*scene).takeByLink},
		start{name: "copied by a link", operations: []string{"link_exchange"},
			create: (*scene).copyByLink, obtain: func(s *scene) bool { return s.take(s.worker) }})
	finishes = append(finishes, finish{name: "reported by a link", operations: []string{"link_exchange"}, begin: func(s *scene) func(string) {
		if !s.submit(s.spec()) || !s.takeByLink() {
			s.t.Fatal("the link got no task")
		}
		return func(result string) {
			report := api.CopyReport{Held: api.Held{TaskID: s.lease.TaskID, Epoch: s.lease.Epoch}, CopyOutcome: api.CopyOutcome{State: "completed", Result: json.RawMessage(result)}}
			s.must(s.Admin.LinkExchange(s.t.Context(), api.LinkExchange{LinkRef: s.link(), Report: []api.CopyReport{report}}))
		}
	}})
}

func (s *scene) link() api.LinkRef { return api.LinkRef{Site: s.target} }

// takeByLink makes a link the scene's worker.
func (s *scene) takeByLink() bool {
	s.t.Helper()
	s.must(s.Admin.LinkConnect(s.t.Context(), api.LinkConnect{LinkRef: s.link(), Outbound: []string{action + ":" + s.target}}))
	got, err := s.Admin.LinkLease(s.t.Context(), api.LinkLeaseRequest{LinkRef: s.link(), Max: 1, WaitSeconds: 2})
	s.must(nil, err)
	if len(got.Tasks) == 0 {
		return false
	}
	s.worker = api.LinkAgentPrefix + s.target
	s.lease = api.Lease{TaskID: got.Tasks[0].TaskID, Epoch: got.Tasks[0].Epoch}
	return true
}

// copyByLink requests the task as a copy. The receiver may still reject it, which only obtain notices.
func (s *scene) copyByLink() bool {
	s.t.Helper()
	ctx := s.t.Context()
	if !s.accepted(s.Admin.LinkConnect(ctx, api.LinkConnect{LinkRef: s.link(), Inbound: []string{"other:*"}})) {
		return false
	}
	s.must(s.Admin.LinkExchange(ctx, api.LinkExchange{LinkRef: s.link(), Open: []api.NewCarrier{{CarrierInput: api.CarrierInput{TaskID: s.target, Key: s.target}}}}))
	got, err := s.Admin.LinkLease(ctx, api.LinkLeaseRequest{LinkRef: s.link(), Carriers: true, Max: 1, WaitSeconds: 2})
	if err != nil || len(got.Carriers) == 0 {
		s.t.Fatalf("the link got no carrier: %v", err)
	}
	carrier := api.Held{TaskID: got.Carriers[0].CarrierID, Epoch: got.Carriers[0].Epoch}
	s.must(s.Admin.LinkExchange(ctx, api.LinkExchange{LinkRef: s.link(), Copy: []api.NewCopy{{Held: carrier, CopySpec: api.CopySpec{Task: s.spec()}}}}))
	return true
}

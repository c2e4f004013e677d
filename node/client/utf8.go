package client

import (
	"fmt"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

// validateUTF8 rejects tasks whose strings are not valid UTF-8. JSON encoding would silently replace
// the invalid bytes.
func validateUTF8(specs ...api.TaskSpec) error {
	for i := range specs {
		s := &specs[i]
		for _, x := range [...]struct{ field, text string }{{"action", s.Action}, {"target", s.Target}, {"idempotency_key", s.IdempotencyKey},
			{"description", s.Description}, {"fleet_id", s.FleetID}, {"session_id", s.SessionID}, {"affinity", s.Affinity}, {"customer", s.Customer}} {
			if f := text.UTF8(x.text); f != nil {
				which := ""
				if len(specs) > 1 {
					which = fmt.Sprintf("task %d of the call: ", i+1)
				}
				return api.Errorf(422, 5, "invalid_task", api.RetryNo, "%s%s, %v", which, x.field, f).WithHint("nothing was sent; encode the text as UTF-8")
			}
		}
	}
	return nil
}

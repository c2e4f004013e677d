package hook

import (
	"context"
	"errors"
	"fmt"

	"github.com/quorate/quorate/node/api"
)

// offers returns a message about the first handoff offered to this session, if any.
func (s *session) offers(ctx context.Context) (string, error) {
	in, err := s.cl.Inbox(ctx, s.id, "", 0)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "agent_not_registered" {
		err = nil // with a fleet's token, a session has no inbox until it registers
	}
	if err != nil {
		return "", err
	}
	s.Offline = false
	for _, m := range in.Messages {
		if m.Handoff != nil {
			return fmt.Sprintf("%s is handing off task %s (%s) to you. If your user agrees, accept it with the tool claim_task, me=%s. The response includes the context you need.",
				m.Handoff.From, m.Handoff.TaskID, m.Handoff.Capability, s.id), nil
		}
	}
	return "", nil
}

package hook

import (
	"context"
	"errors"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
)

// dispatch records an event for the handoff context, handles it, and adds the session's new messages to
// the response.
func (s *session) dispatch(ctx context.Context, e coding.Event) (response string, err error) {
	s.record(e)
	inbox := s.pollInbox(ctx, e)
	if s.managed() {
		response, err = s.handleManaged(ctx, e)
	} else {
		response, err = s.handleOwn(ctx, e)
	}
	response, inboxErr := s.notify(ctx, e, response, <-inbox)
	return response, errors.Join(err, inboxErr)
}

// handleOwn handles an event of a session that owns its task, and keeps that task ready for a handoff.
func (s *session) handleOwn(ctx context.Context, e coding.Event) (string, error) {
	var offers []openOffer
	switch e.Kind {
	case coding.Start:
		s.locate(ctx, e.Dir)
	case coding.Prompt, coding.Edit, coding.Tool:
		s.followWorkspace(ctx, e.Dir)
	case coding.Limit, coding.End:
		offers = s.openOffers(ctx)
	}
	response, err := s.handle(ctx, e)
	if isUnavailable(err) {
		return response, err
	}
	switch e.Kind {
	case coding.AfterEdit, coding.AfterCommand, coding.Tool: // the agent may be killed, or call hand_off, before the next event
		if !s.Offline {
			err = errors.Join(err, s.saveContext(ctx, true))
		}
	case coding.Limit, coding.End:
		s.announceRelease(ctx, offers)
	}
	return response, err
}

package hook

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/shell"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
)

const (
	// maxEvent limits the size of an event, which can contain a large file.
	maxEvent = 64 << 20
	// fileReservationTTL is how long a file stays reserved after its last renewal. It is long enough
	// for the agent to build, run tests and reply.
	fileReservationTTL = 30 * time.Minute
)

// Handle reads one event from a coding agent and returns the response, which may be empty. It denies an
// edit only if another agent holds the file or the task. It denies a command only if it would touch such a file,
// agents must not run it or the fleet's rules forbid it. The timeout covers all cluster requests together. If one
// of them fails, Handle returns the error for diagnosis, and the response is still valid.
func Handle(ctx context.Context, in io.Reader, timeout time.Duration) (response string, err error) {
	b, err := io.ReadAll(io.LimitReader(in, maxEvent))
	if err != nil {
		return "", nil
	}
	e, ok := coding.Read(b)
	if !ok {
		recordUnknownEvent(coding.Unknown(b))
		return "", nil
	}
	if e.Command != "" && (e.Kind == coding.Command || e.Kind == coding.Edit) { // a shell line with a patch is an edit
		if what := shell.Parse(e.Command, e.CommandDir).HumanOnly(); what != "" {
			return e.Deny("`" + what + "` must be run by a person: ask your user to run it."), nil
		}
	}
	login := logins.OfAgent(e.Agent)
	if login == nil {
		return "", nil // this agent is not connected
	}
	return withEffects(ctx, login, e, timeout, func() (string, error) { return handleInSession(ctx, login, e, timeout) })
}

// handleInSession handles the parts of an event that use the session's state.
func handleInSession(ctx context.Context, login *logins.Agent, e coding.Event, timeout time.Duration) (response string, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout) // includes the wait for the lock: agents ignore a hook that takes too long
	defer cancel()
	s, err := openSession(login, e)
	if err != nil {
		return "", nil
	}
	defer s.close()
	s.timeout = timeout
	s.saveBy = time.Now().Add(timeout + timeout/3) // agents wait only ten seconds
	s.observe(e)
	s.finishCalls(e)
	if e.Command != "" {
		s.script = shell.Parse(e.Command, e.CommandDir)
	}
	saved := s.startSnapshots(ctx, e)
	response, err = s.callCluster(ctx, login, e)
	if isUnavailable(err) && !s.Offline && !coding.Denies(response) {
		s.Offline, response = true, e.Warn("No Quorate node is reachable, so other agents cannot see your changes. You can keep working.")
	}
	saveErr := saved()
	if saveErr != nil && response == "" && !s.Unsaved {
		s.Unsaved, response = true, e.Warn("Quorate cannot take a snapshot of the uncommitted files: "+display.Short(saveErr.Error(), MaxExcerpt))
	}
	return response, errors.Join(err, saveErr)
}

// callCluster connects to the cluster and handles the event.
func (s *session) callCluster(ctx context.Context, login *logins.Agent, e coding.Event) (response string, err error) {
	retry := time.Second
	if s.Offline {
		retry = 50 * time.Millisecond
	}
	as := s.joinRunner(ctx, login)
	s.Managed = s.managed()
	if s.cl, err = clusterClient(login, as, retry); err != nil {
		return "", nil
	}
	defer s.cl.Close()
	response, err = s.dispatch(ctx, e)
	if err == nil && e.Kind != coding.Edit && e.Kind != coding.AfterEdit { // an edit saves its own files
		s.findReserved(ctx, e)
	}
	return response, err
}

// isUnavailable reports whether err means that the cluster was unreachable or unavailable.
func isUnavailable(err error) bool {
	e := new(api.Error)
	return err != nil && (!errors.As(err, &e) || e.Retry != api.RetryNo && e.Status >= 500)
}

// handle handles an event and returns the response for the agent, which may be empty. Errors come
// from cluster requests.
func (s *session) handle(ctx context.Context, e coding.Event) (string, error) {
	switch e.Kind {
	case coding.Start:
		if text, err := s.start(ctx, e); err != nil || text != "" {
			return e.AddContext(text), err
		}
	case coding.Prompt:
		return "", s.refresh(ctx, false)
	case coding.Edit, coding.Command:
		why, err := s.protect(ctx, e)
		if why != "" {
			return e.Deny(why), err
		}
		return "", err
	case coding.Tool:
		if why := s.introduce(e); why != "" {
			return e.Deny(why), nil
		}
	case coding.AfterEdit, coding.AfterCommand:
		return "", s.releaseFinished(ctx)
	case coding.Stop:
		return "", s.stop(ctx)
	case coding.Limit:
		return "", s.releaseTasks(ctx, limitReason, false)
	case coding.End:
		return "", s.end(ctx)
	}
	return "", nil
}

// stop handles the end of a reply. The session releases its committed files, and renews the others.
func (s *session) stop(ctx context.Context) error {
	committing := !s.Commits.IsZero()
	s.Commits = time.Time{}
	err := s.releaseFinished(ctx)
	if !isUnavailable(err) {
		err = errors.Join(err, s.refresh(ctx, true), s.saveContext(ctx, true))
	}
	if err == nil && committing {
		err = s.cancelCommitted(ctx)
	}
	return err
}

// runConcurrently runs the functions concurrently and joins their errors.
func runConcurrently(list ...func() error) error {
	done := make(chan error)
	for _, f := range list {
		go func() { done <- f() }()
	}
	var err error
	for range list {
		err = errors.Join(err, <-done)
	}
	return err
}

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

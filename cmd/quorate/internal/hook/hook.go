package hook

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/cmd/quorate/internal/shell"
	"github.com/quorate/quorate/node/api"
)

const (
	// maxEvent limits the size of an event, which can contain a large file.
	maxEvent = 64 << 20
	// fileReservationTTL is how long a file stays reserved after a session's last edit. It is long enough
	// for the agent to build, run tests and reply.
	fileReservationTTL = 30 * time.Minute
)

// Handle reads one event from a coding agent and returns the response, which may be empty. It denies an
// edit only if another agent holds the file or the task. It denies a command only if agents must not run it
// or the fleet's rules forbid it. The timeout covers all cluster requests together. If one of them fails,
// Handle returns the error for diagnosis, and the response is still valid.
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
	if e.Kind == coding.Command {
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
	retry := time.Second
	if s.Offline {
		retry = 50 * time.Millisecond
	}
	as := s.joinRunner(ctx, login)
	if s.cl, err = as.Client(retry, login.Follow); err != nil {
		return "", nil
	}
	defer s.cl.Close()
	response, err = s.dispatch(ctx, e)
	if isUnavailable(err) && !s.Offline {
		s.Offline, response = true, e.Warn("No Quorate node is reachable, so other agents cannot see your changes. You can keep working.")
	}
	return response, err
}

// isUnavailable reports whether err means that the cluster was unreachable or unavailable.
func isUnavailable(err error) bool {
	e := new(api.Error)
	return err != nil && (!errors.As(err, &e) || e.Retry == api.RetryLater && e.Status >= 500)
}

// handle handles an event and returns the response for the agent, which may be empty. Errors come
// from cluster requests.
func (s *session) handle(ctx context.Context, e coding.Event) (string, error) {
	switch e.Kind {
	case coding.Start:
		if text, err := s.start(ctx, e); err != nil || text != "" {
			return e.AddContext(text), err
		}
	case coding.Edit, coding.Command:
		check := s.edit
		if e.Kind == coding.Command {
			check = s.command
		}
		why, err := check(ctx, e)
		if why != "" {
			return e.Deny(why), err
		}
		return "", err
	case coding.Stop:
		if err := s.saveContext(ctx, true); err != nil || s.Commits.IsZero() {
			return "", err
		}
		s.Commits = time.Time{}
		return "", s.cancelCommitted(ctx)
	case coding.Limit:
		return "", s.releaseTasks(ctx, "the agent reached its usage limit", false)
	case coding.End:
		return "", s.end(ctx)
	}
	return "", nil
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

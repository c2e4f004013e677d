package hook

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/cmd/quorate/internal/worktree"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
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
		if what := coding.HumanOnlyCommand(e.Command); what != "" {
			return e.Deny("`" + what + "` must be run by a person: ask your user to run it."), nil
		}
	}
	login := logins.OfAgent(e.Agent)
	if login == nil {
		return "", nil // this agent is not connected
	}
	s, err := openSession(login, e)
	if err != nil {
		return "", nil
	}
	defer s.close()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	retry := time.Second
	if s.Offline {
		retry = 50 * time.Millisecond
	}
	if s.cl, err = login.Client(retry, login.Follow); err != nil {
		return "", nil
	}
	defer s.cl.Close()
	response, err = s.handle(ctx, e)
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
	case coding.Prompt:
		s.Prompt, s.Answer = s.shareable(e.Text), ""
		if text, err := s.offers(ctx); err != nil || text != "" {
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
		s.Answer = s.shareable(e.Text)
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

// edit reserves the files that the agent is about to change. If the edit must be denied, it returns
// the reason.
func (s *session) edit(ctx context.Context, e coding.Event) (why string, err error) {
	requests := map[string]*api.NewReservation{}
	var order []string
	for _, f := range e.Files {
		if !filepath.IsAbs(f) {
			f = filepath.Join(e.Dir, f)
		}
		tree, err := s.tree(ctx, filepath.Dir(f), e.Dir)
		if err != nil {
			continue // files outside a project are not shared
		}
		rel, err := tree.Path(filepath.Dir(f), f)
		if err != nil {
			continue
		}
		r := requests[tree.Root]
		if r == nil {
			r = &api.NewReservation{AgentID: s.id, Repository: tree.Repository, Tree: tree.ID, NoWait: true,
				Reason: cmp.Or(s.Prompt, "editing"), TTLSeconds: fileReservationTTL.Seconds()}
			requests[tree.Root], order = r, append(order, tree.Root)
		}
		r.Paths = append(r.Paths, strings.TrimSuffix(rel, "/"))
	}
	if len(order) == 0 {
		return "", nil
	}
	if why, err = s.ensureTask(ctx, requests[order[0]].Repository); why != "" || isUnavailable(err) {
		return why, err
	}
	for _, root := range order {
		r := requests[root]
		r.TaskID = s.Task
		if why, err = s.reserve(ctx, r); why != "" || err != nil {
			return why, err
		}
		for _, p := range r.Paths {
			if at := filepath.Join(root, p); !slices.Contains(s.Files, at) {
				s.Files, s.newFiles = append(s.Files, at), true
			}
		}
	}
	return "", s.saveContext(ctx, false)
}

// reserve reserves files. On a conflict it returns a message for the model that names the holder.
func (s *session) reserve(ctx context.Context, r *api.NewReservation) (why string, err error) {
	_, err = s.cl.Reserve(ctx, *r, 0)
	s.Offline = s.Offline && err != nil
	if e := new(api.Error); !errors.As(err, &e) || e.Code != "reserved" {
		return "", err
	}
	const advice = " Do not change it by other means. Do other work first, wait for the reservation to end, or ask your user to have the other agent finish."
	rest := *r
	rest.Paths = nil
	for _, p := range r.Paths {
		page, listErr := s.cl.Reservations(ctx, api.ReservationFilter{Repository: r.Repository, Path: p, State: api.ReservationHeld, Limit: 10})
		if listErr != nil {
			return err.Error() + "." + advice, nil
		}
		own := *r
		own.TaskID, own.Paths = "", []string{p}
		for _, h := range page.Reservations {
			if h.AgentID != s.id && h.EndsAt != nil {
				return fmt.Sprintf("%s is reserved by %s%s, until %s at the latest.", p, h.AgentID, display.Reason(redactedExcerpt(h.Reason, MaxExcerpt)), h.EndsAt.Local().Format("15:04")) + advice, nil
			}
			if h.TaskID != r.TaskID {
				own.TaskID = h.TaskID
			}
		}
		if own.TaskID == "" {
			rest.Paths = append(rest.Paths, p)
		} else if _, err := s.cl.Reserve(ctx, own, 0); err != nil { // the reservation belongs to a task handed off to this session
			return err.Error() + "." + advice, nil
		}
	}
	switch len(rest.Paths) {
	case 0:
		return "", nil
	case len(r.Paths):
		return err.Error() + "." + advice, nil
	}
	return s.reserve(ctx, &rest)
}

// command checks a shell command with external side effects against the fleet's rules. If the
// command must be denied, it returns the reason.
func (s *session) command(ctx context.Context, e coding.Event) (why string, err error) {
	if strings.Contains(e.Command, "commit") {
		if t, err := s.tree(ctx, e.Dir, e.Dir); err == nil {
			s.CommitsIn, s.Commits = t.Root, time.Now()
		}
	}
	action := coding.Effect(e.Command)
	if action == "" {
		return "", s.renew(ctx, false)
	}
	target := filepath.Base(e.Dir)
	if t, err := s.tree(ctx, e.Dir, e.Dir); err == nil {
		target = filepath.Base(t.Repository)
	}
	// This is a dry run: nothing is stored, and Verify is set only to pass validation. The command is not
	// redacted, because redaction could hide an argument that looks like a secret from the rules.
	d, err := s.cl.Validate(ctx, api.ComplianceRequest{AgentID: s.id, Task: api.TaskSpec{Action: action, Target: target, Guarantee: "exactly_once", IdempotencyKey: s.id,
		Verify: []byte(`{"action":"check"}`), Input: jsonOf(map[string]string{"command": e.Command})}})
	if err != nil || d.Decision == "allow" || d.Decision == "raise_level" {
		return "", err
	}
	var messages []string
	for _, v := range d.Violations {
		messages = append(messages, display.Short(v.Message, MaxExcerpt))
	}
	do := action + ":" + target
	rules := strings.Join(messages, "; ")
	if d.Decision == "refuse" {
		return fmt.Sprintf("This fleet's rules forbid %s: %s", do, rules), nil
	}
	held, err := s.heldTasks(ctx)
	if err != nil || slices.ContainsFunc(held, func(t api.Task) bool { return t.Action == action && t.Target == target }) {
		return "", err
	}
	return fmt.Sprintf("This fleet's rules require human approval for %s: %s. Call the tool declare_effect with me=%s, do=%s and a key unique to this operation. When it returns go, run the command, then call finish_task.", do, rules, s.id, do), nil
}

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

// maxCheckedFiles limits how many staged files are checked, at one request each.
const maxCheckedFiles = 1000

// CheckCommit reports staged files that another agent has reserved. It blocks an agent's commit but only
// warns a person. If the cluster is unreachable, the commit proceeds.
func CheckCommit(ctx context.Context, out io.Writer, newClient func() (*client.Client, error)) error {
	t, err := worktree.Of(ctx, "")
	if err != nil {
		return err
	}
	staged, err := worktree.Git(ctx, t.Root, "diff", "--cached", "--name-only", "-z")
	if err != nil || staged == "" {
		return err
	}
	me := cmp.Or(os.Getenv("QUORATE_AGENT_ID"), committingSession(t.Root))
	var found []string
	cl, err := newClient()
	if err == nil {
		defer cl.Close()
		found, err = reservedByOthers(ctx, cl, t.Repository, me, strings.Split(strings.Trim(staged, "\x00"), "\x00"))
	}
	if err != nil {
		return display.Say(out, "quorate: cannot check reservations: %v\n", err)
	}
	for _, f := range found {
		display.Say(out, "%s\n", f)
	}
	if len(found) > 0 && me != "" {
		return errors.New("leave these files out of the commit: git restore --staged FILE")
	}
	return nil
}

// reservedByOthers describes the exclusive reservations on paths that are held by any agent except the one
// whose ID is in me.
func reservedByOthers(ctx context.Context, cl *client.Client, repository, me string, paths []string) (list []string, err error) {
	f := api.ReservationFilter{Repository: repository, State: api.ReservationHeld, Limit: api.MaxPage}
	all, err := cl.Reservations(ctx, f)
	if err != nil || !slices.ContainsFunc(all.Reservations, func(r api.Reservation) bool { return r.AgentID != me }) {
		return nil, err
	}
	for _, f.Path = range paths[:min(len(paths), maxCheckedFiles)] {
		if all, err = cl.Reservations(ctx, f); err != nil {
			return nil, err
		}
		for _, r := range all.Reservations {
			if r.AgentID != me && r.Mode != api.ModeShared {
				list = append(list, fmt.Sprintf("%s is reserved by %s%s, until %s", f.Path, r.AgentID, display.Reason(r.Reason), r.EndsAt.Local().Format("15:04")))
			}
		}
	}
	return list, nil
}

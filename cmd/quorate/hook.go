package main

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

	"golang.org/x/term"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/node/api"
)

type hookCmd struct {
	Event      hookEventCmd   `cmd:"" default:"1" help:"Handle a coding agent's event from standard input. Installed by quorate connect."`
	InstallGit hookInstallCmd `cmd:"" help:"Install a git pre-commit hook that reports files reserved by others."`
	Commit     hookCommitCmd  `cmd:"" hidden:""`
}

type hookEventCmd struct{}

// Run handles one hook event.
func (hookEventCmd) Run(ctx context.Context, con console) error {
	handleHookEvent(ctx, con)
	return nil
}

const (
	// maxEvent limits the size of an event, which can contain a large file.
	maxEvent = 64 << 20
	// fileReservationTTL is how long a file stays reserved after a session's last edit. It allows for a
	// build, a test run and a reply.
	fileReservationTTL = 30 * time.Minute
)

// hookTimeout is the timeout for all of one event's cluster requests, which block the agent. Tests
// raise it.
var hookTimeout = 3 * time.Second

// handleHookEvent handles one event from a coding agent. It fails open: an error never blocks the agent.
// It denies only edits to files or tasks held by others, commands reserved for people, and commands
// that the fleet's rules forbid.
func handleHookEvent(ctx context.Context, con console) {
	if in, ok := con.in.(*os.File); ok && term.IsTerminal(int(in.Fd())) {
		say(con.err, "this command is called by coding agents; run `quorate connect` to set them up\n")
		return
	}
	b, err := io.ReadAll(io.LimitReader(con.in, maxEvent))
	if err != nil {
		return
	}
	e, ok := coding.Read(b)
	if !ok {
		noteUnknown(coding.Unknown(b))
		return
	}
	if e.Kind == coding.Command {
		if what := coding.HumanOnlyCommand(e.Command); what != "" {
			answer(con, e.Deny("`"+what+"` must be run by a person: ask your user to run it."))
			return
		}
	}
	login := codingLogin(e.Agent)
	if login == nil {
		return // this agent is not connected
	}
	s, err := openSession(login, e)
	if err != nil {
		return
	}
	defer s.close()
	ctx, cancel := context.WithTimeout(ctx, hookTimeout)
	defer cancel()
	patience := time.Second
	if s.Away {
		patience = 50 * time.Millisecond
	}
	flags := apiFlags{API: login.API, Token: login.Token, TLSCA: login.TLSCA + login.Authority, onNewCA: login.follow}
	if s.cl, err = flags.clientWithRetry(patience); err != nil {
		return
	}
	defer s.cl.Close()
	said, err := s.answer(ctx, e)
	if err != nil {
		say(con.err, "quorate hook: %v\n", err) // agents show stderr in their debug output
	}
	if isUnavailable(err) && !s.Away {
		s.Away, said = true, e.Warn("No Quorate node is reachable, so other agents cannot see your changes. You can keep working.")
	}
	answer(con, said)
}

func answer(con console, text string) {
	if text != "" {
		_, _ = io.WriteString(con.out, text+"\n") // JSON for the agent, so no terminal escaping
	}
}

// isUnavailable reports whether err means that the cluster was unreachable or unavailable.
func isUnavailable(err error) bool {
	e := new(api.Error)
	return err != nil && (!errors.As(err, &e) || e.Retry == api.RetryLater && e.Status >= 500)
}

// answer handles an event and returns the response for the agent, which may be empty. Errors come
// from cluster requests.
func (s *codingSession) answer(ctx context.Context, e coding.Event) (string, error) {
	switch e.Kind {
	case coding.Start:
		if text, err := s.start(ctx, e); err != nil || text != "" {
			return e.AddContext(text), err
		}
	case coding.Prompt:
		s.Asked, s.Answered = s.shareable(e.Text), ""
		if text, err := s.offers(ctx); err != nil || text != "" {
			return e.AddContext(text), err
		}
	case coding.Edit:
		why, err := s.edit(ctx, e)
		if why != "" {
			return e.Deny(why), err
		}
		return "", err
	case coding.Command:
		why, err := s.command(ctx, e)
		if why != "" {
			return e.Deny(why), err
		}
		return "", err
	case coding.Stop:
		s.Answered = s.shareable(e.Text)
		if err := s.saveContext(ctx, true); err != nil || s.Commits.IsZero() {
			return "", err
		}
		s.Commits = time.Time{}
		return "", s.settleLeft(ctx)
	case coding.Limit:
		return "", s.releaseTasks(ctx, "the agent reached its usage limit", false)
	case coding.End:
		return "", s.end(ctx)
	}
	return "", nil
}

// edit reserves the files that the agent is about to change. If the edit must be denied, it returns
// the reason.
func (s *codingSession) edit(ctx context.Context, e coding.Event) (why string, err error) {
	asks := map[string]*api.NewReservation{}
	var order []string
	for _, f := range e.Files {
		if !filepath.IsAbs(f) {
			f = filepath.Join(e.Dir, f)
		}
		tree, err := s.tree(ctx, filepath.Dir(f), e.Dir)
		if err != nil {
			continue // files outside a project are not shared
		}
		rel, err := tree.path(filepath.Dir(f), f)
		if err != nil {
			continue
		}
		r := asks[tree.root]
		if r == nil {
			r = &api.NewReservation{AgentID: s.id, Repository: tree.repository, Tree: tree.tree, NoWait: true,
				Reason: cmp.Or(s.Asked, "editing"), TTLSeconds: fileReservationTTL.Seconds()}
			asks[tree.root], order = r, append(order, tree.root)
		}
		r.Paths = append(r.Paths, strings.TrimSuffix(rel, "/"))
	}
	if len(order) == 0 {
		return "", nil
	}
	if why, err = s.work(ctx, asks[order[0]].Repository); why != "" || isUnavailable(err) {
		return why, err
	}
	for _, root := range order {
		r := asks[root]
		r.TaskID = s.Task
		if why, err = s.reserve(ctx, r); why != "" || err != nil {
			return why, err
		}
		for _, p := range r.Paths {
			if at := filepath.Join(root, p); !slices.Contains(s.Files, at) {
				s.Files, s.fresh = append(s.Files, at), true
			}
		}
	}
	return "", s.saveContext(ctx, false)
}

// reserve reserves files. On a conflict it returns a message for the model that names the holder.
func (s *codingSession) reserve(ctx context.Context, r *api.NewReservation) (why string, err error) {
	_, err = s.cl.Reserve(ctx, *r, 0)
	s.Away = s.Away && err != nil
	if e := new(api.Error); !errors.As(err, &e) || e.Code != "reserved" {
		return "", err
	}
	const then = " Do not change it by other means. Do other work first, wait for the reservation to end, or ask your user to have the other agent finish."
	rest := *r
	rest.Paths = nil
	for _, p := range r.Paths {
		page, listErr := s.cl.Reservations(ctx, api.ReservationFilter{Repository: r.Repository, Path: p, State: api.ReservationHeld, Limit: 10})
		if listErr != nil {
			return err.Error() + "." + then, nil
		}
		own := *r
		own.TaskID, own.Paths = "", []string{p}
		for _, h := range page.Reservations {
			if h.AgentID != s.id && h.EndsAt != nil {
				return fmt.Sprintf("%s is reserved by %s%s, until %s at the latest.", p, h.AgentID, because(redactedExcerpt(h.Reason, maxNote)), h.EndsAt.Local().Format("15:04")) + then, nil
			}
			if h.TaskID != r.TaskID {
				own.TaskID = h.TaskID
			}
		}
		if own.TaskID == "" {
			rest.Paths = append(rest.Paths, p)
		} else if _, err := s.cl.Reserve(ctx, own, 0); err != nil { // the reservation belongs to a task handed off to this session
			return err.Error() + "." + then, nil
		}
	}
	switch len(rest.Paths) {
	case 0:
		return "", nil
	case len(r.Paths):
		return err.Error() + "." + then, nil
	}
	return s.reserve(ctx, &rest)
}

// command checks a shell command with external side effects against the fleet's rules. If the
// command must be denied, it returns the reason.
func (s *codingSession) command(ctx context.Context, e coding.Event) (why string, err error) {
	if strings.Contains(e.Command, "commit") {
		if t, err := s.tree(ctx, e.Dir, e.Dir); err == nil {
			s.CommitsIn, s.Commits = t.root, time.Now()
		}
	}
	action := coding.Effect(e.Command)
	if action == "" {
		return "", s.renew(ctx, false)
	}
	target := filepath.Base(e.Dir)
	if t, err := s.tree(ctx, e.Dir, e.Dir); err == nil {
		target = filepath.Base(t.repository)
	}
	// A dry run: nothing is stored, and the verifier only makes the request valid. Rules get the
	// command unredacted, or an argument that looks like a secret could hide from them.
	d, err := s.cl.Validate(ctx, api.ComplianceRequest{AgentID: s.id, Task: api.TaskSpec{Action: action, Target: target, Guarantee: "exactly_once", IdempotencyKey: s.id,
		Verify: []byte(`{"action":"check"}`), Input: jsonOf(map[string]string{"command": e.Command})}})
	if err != nil || d.Decision == "allow" || d.Decision == "raise_level" {
		return "", err
	}
	var said []string
	for _, v := range d.Violations {
		said = append(said, short(v.Message, maxNote))
	}
	do := action + ":" + target
	rules := strings.Join(said, "; ")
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
func (s *codingSession) offers(ctx context.Context) (string, error) {
	in, err := s.cl.Inbox(ctx, s.id, "", 0)
	if err != nil {
		return "", err
	}
	s.Away = false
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

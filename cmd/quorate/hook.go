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
	Event      hookEventCmd   `cmd:"" default:"1" help:"Answer the event of a coding agent on standard input. quorate connect has agents call it."`
	InstallGit hookInstallCmd `cmd:"" help:"Have git name files that somebody else has reserved, before a commit."`
	Commit     hookCommitCmd  `cmd:"" hidden:""`
}

type hookEventCmd struct{}

// Run answers an event.
func (hookEventCmd) Run(ctx context.Context, con console) error {
	answerHook(ctx, con)
	return nil
}

const (
	// maxEvent is more than an agent's event takes with a large file in it.
	maxEvent = 64 << 20
	// holdFiles is how long a session has a file after it last changed one: about as long
	// as a build, tests and an answer take.
	holdFiles = 30 * time.Minute
)

// hookWithin bounds all that the hook asks the cluster: an agent waits meanwhile. Tests have more time.
var hookWithin = 3 * time.Second

// answerHook answers an event of a coding agent. Whatever goes wrong, the agent works on:
// it is refused only what another one has, or what the fleet's rules keep from it.
func answerHook(ctx context.Context, con console) {
	if in, ok := con.in.(*os.File); ok && term.IsTerminal(int(in.Fd())) {
		say(con.err, "coding agents call this: `quorate connect` tells them to\n")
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
		if what := coding.ForPeople(e.Command); what != "" {
			answer(con, e.Refuse("`"+what+"` is for people: ask your user to run it."))
			return
		}
	}
	login := codingLogin(e.Agent)
	if login == nil {
		return // quorate connect was not here
	}
	s, err := openSession(login, e)
	if err != nil {
		return
	}
	defer s.close()
	ctx, cancel := context.WithTimeout(ctx, hookWithin)
	defer cancel()
	patience := time.Second
	if s.Away {
		patience = 50 * time.Millisecond
	}
	flags := apiFlags{API: login.API, Token: login.Token, TLSCA: login.TLSCA + login.Authority, newer: login.follow}
	if s.cl, err = flags.patient(patience); err != nil {
		return
	}
	defer s.cl.Close()
	said, err := s.answer(ctx, e)
	if err != nil {
		say(con.err, "quorate hook: %v\n", err) // agents show it to who looks for it
	}
	if unreached(err) && !s.Away {
		s.Away, said = true, e.Warn("No Quorate node answers: the others don't see what you change. Work on.")
	}
	answer(con, said)
}

func answer(con console, text string) {
	if text != "" {
		_, _ = io.WriteString(con.out, text+"\n") // JSON: an agent reads it, not a terminal
	}
}

// unreached says whether no node decided anything.
func unreached(err error) bool {
	e := new(api.Error)
	return err != nil && (!errors.As(err, &e) || e.Retry == api.RetryLater && e.Status >= 500)
}

// answer does what an event asks for. An error is the cluster's; then nothing is said.
func (s *codingSession) answer(ctx context.Context, e coding.Event) (string, error) {
	switch e.Kind {
	case coding.Start:
		if text, err := s.start(ctx, e); err != nil || text != "" {
			return e.Tell(text), err
		}
	case coding.Prompt:
		s.Asked, s.Answered = s.shareable(e.Text), ""
		if text, err := s.offers(ctx); err != nil || text != "" {
			return e.Tell(text), err
		}
	case coding.Edit:
		why, err := s.edit(ctx, e)
		if why != "" {
			return e.Refuse(why), err
		}
		return "", err
	case coding.Command:
		why, err := s.command(ctx, e)
		if why != "" {
			return e.Refuse(why), err
		}
		return "", err
	case coding.Stop:
		s.Answered = s.shareable(e.Text)
		if err := s.keepPack(ctx, true); err != nil || s.Commits.IsZero() {
			return "", err
		}
		s.Commits = time.Time{}
		return "", s.settleLeft(ctx)
	case coding.Limit:
		return "", s.giveBack(ctx, "the agent is at its limit", false)
	case coding.End:
		return "", s.end(ctx)
	}
	return "", nil
}

// edit reserves files that are about to change. It says who has one of them.
func (s *codingSession) edit(ctx context.Context, e coding.Event) (why string, err error) {
	asks := map[string]*api.NewReservation{}
	var order []string
	for _, f := range e.Files {
		if !filepath.IsAbs(f) {
			f = filepath.Join(e.Dir, f)
		}
		tree, err := s.tree(ctx, filepath.Dir(f), e.Dir)
		if err != nil {
			continue // outside: nobody else works there
		}
		rel, err := tree.path(filepath.Dir(f), f)
		if err != nil {
			continue
		}
		r := asks[tree.root]
		if r == nil {
			r = &api.NewReservation{AgentID: s.id, Repository: tree.repository, Tree: tree.tree, NoWait: true,
				Reason: cmp.Or(s.Asked, "editing"), TTLSeconds: holdFiles.Seconds()}
			asks[tree.root], order = r, append(order, tree.root)
		}
		r.Paths = append(r.Paths, strings.TrimSuffix(rel, "/"))
	}
	if len(order) == 0 {
		return "", nil
	}
	if why, err = s.work(ctx, asks[order[0]].Repository); why != "" || unreached(err) {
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
	return "", s.keepPack(ctx, false)
}

// reserve asks for files, and says in words for a model who has them.
func (s *codingSession) reserve(ctx context.Context, r *api.NewReservation) (why string, err error) {
	_, err = s.cl.Reserve(ctx, *r, 0)
	s.Away = s.Away && err != nil
	if e := new(api.Error); !errors.As(err, &e) || e.Code != "reserved" {
		return "", err
	}
	const then = " Don't change it in another way. Do other work first, wait until then, or ask your user to have them finish."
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
		} else if _, err := s.cl.Reserve(ctx, own, 0); err != nil { // it came with a task that was handed over to this session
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

// command asks the fleet's rules about a command that has an effect on others.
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
		return fmt.Sprintf("The rules of this fleet refuse %s: %s", do, rules), nil
	}
	held, err := s.heldTasks(ctx)
	if err != nil || slices.ContainsFunc(held, func(t api.Task) bool { return t.Action == action && t.Target == target }) {
		return "", err
	}
	return fmt.Sprintf("The rules of this fleet want a person's consent to %s: %s. Call the tool declare_effect with me=%s, do=%s and a key for this one time. When it says go, run the command, and then call finish_task.", do, rules, s.id, do), nil
}

// offers tells of tasks that others want to hand over to this session.
func (s *codingSession) offers(ctx context.Context) (string, error) {
	in, err := s.cl.Inbox(ctx, s.id, "", 0)
	if err != nil {
		return "", err
	}
	s.Away = false
	for _, m := range in.Messages {
		if m.Handoff != nil {
			return fmt.Sprintf("%s hands over task %s (%s) to you. If your user agrees, take it with the tool claim_task, me=%s: it comes with what you have to know.",
				m.Handoff.From, m.Handoff.TaskID, m.Handoff.Capability, s.id), nil
		}
	}
	return "", nil
}

// together asks several things at once.
func together(list ...func() error) error {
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

package driver

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	acp "github.com/coder/acp-go-sdk"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/proc"
)

// acpGrace is the time that an agent has to answer a cancellation, or to exit after its input ends.
const acpGrace = 3 * time.Second

var errNotResumed = errors.New("the conversation cannot be resumed")

// acpTurn is the state of one turn. Only events and cost are shared between goroutines.
type acpTurn struct {
	Turn
	agent   *acpAgent
	events  *eventSink
	cost    *acpCost
	conn    *acpConn
	stderr  proc.Tail
	stopped func() bool // the turn was cancelled

	info      acp.Implementation
	session   acp.SessionId
	resumable bool
	prompted  bool // the prompt was sent; earlier updates are replayed history
	worked    bool // the model has responded in this turn
	responded bool // the agent has responded to the prompt
	resetsAt  time.Time

	message     *proc.Tail
	messageID   acp.MessageId
	messageOver bool // the next text starts a new message
	messageLog  lineLog
	calls       map[acp.ToolCallId]*acpCall
	denied      []string
}

func newACPTurn(a *acpAgent, t Turn) *acpTurn {
	events := &eventSink{observe: t.Observe}
	return &acpTurn{Turn: t, agent: a, events: events, cost: newACPCost(t, a.vendor == "opencode", events), message: &proc.Tail{Max: MaxMessage},
		messageLog: lineLog{events: events}, calls: map[acp.ToolCallId]*acpCall{}}
}

// run starts the agent and holds the dialogue. It returns after the agent has exited. server may be nil.
func (s *acpTurn) run(ctx context.Context, spec proc.Spec, server *opencodeServer, prompt bool) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	errLog := &lineLog{events: s.events}
	defer errLog.flush()
	spec.Stderr = io.MultiWriter(&s.stderr, errLog)
	// The process outlives ctx by up to acpGrace, in which it can save the session and report its cost.
	alive, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	p, err := proc.Open(alive, spec)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	s.stopped = func() bool { return ctx.Err() != nil }
	s.conn = &acpConn{in: bufio.NewReader(p), out: make(chan []byte, maxACPQueue), handle: s.handle, log: s.events.log}
	var wg sync.WaitGroup
	wg.Go(func() { writeQueued(p, s.conn.out) })
	wg.Go(func() {
		<-ctx.Done()
		select {
		case <-p.Done():
		case <-time.After(acpGrace):
			kill()
		}
	})
	if err = s.open(); err == nil && prompt && !s.stopped() {
		id := s.session
		wg.Go(func() {
			<-ctx.Done()
			if !errors.Is(context.Cause(ctx), errACPExited) { // if the queue is full, the agent is killed instead
				_ = s.conn.send(map[string]any{"method": acp.AgentMethodSessionCancel, "params": acp.CancelNotification{SessionId: id}})
			}
		})
		if server != nil {
			wg.Go(func() { server.watch(ctx, id, s.cost, cancel) })
		}
		err = s.prompt()
	}
	cause := context.Cause(ctx)
	cancel(errACPExited)
	p.CloseWrite()
	_, _ = io.Copy(io.Discard, p) // the agent must not block on its output while it exits
	exit := p.Wait()
	wg.Wait()
	switch {
	case cause != nil: // opencode answers a cancellation with end_turn
		return cause
	case errors.Is(err, errACPExited) && exit != nil:
		return fmt.Errorf("%w: %w", err, exit)
	}
	return err
}

// writeQueued sends messages to an agent until it has exited.
func writeQueued(p *proc.Conn, queue <-chan []byte) {
	for {
		select {
		case b := <-queue:
			_, _ = p.Write(b) // the reader notices an exit
		case <-p.Done():
			return
		}
	}
}

// open starts or resumes a session. The client offers no file or terminal methods, so the agent uses its own.
func (s *acpTurn) open() error {
	var hello acp.InitializeResponse
	if err := s.conn.call(acp.AgentMethodInitialize, acp.InitializeRequest{ProtocolVersion: 1}, &hello); err != nil {
		return err
	}
	if hello.ProtocolVersion != 1 {
		return fmt.Errorf("unsupported ACP version %d; use an agent that supports version 1", hello.ProtocolVersion)
	}
	if hello.AgentInfo != nil {
		s.info = *hello.AgentInfo
	}
	if strings.Contains(s.info.Name, "claude") { // its total restarts with each process
		s.cost.restart()
	}
	method, id := acp.AgentMethodSessionLoad, acp.SessionId(s.Conversation)
	if s.resumable = hello.AgentCapabilities.LoadSession; hello.AgentCapabilities.SessionCapabilities.Resume != nil {
		method, s.resumable = acp.AgentMethodSessionResume, true // it replays no history
	}
	switch {
	case id == "":
		var r acp.NewSessionResponse
		if err := s.conn.call(acp.AgentMethodSessionNew, acp.NewSessionRequest{Cwd: s.Dir, McpServers: []acp.McpServer{}}, &r); err != nil {
			return err
		}
		if id = r.SessionId; id == "" {
			return errors.New("invalid response to session/new: sessionId is missing")
		}
	case !s.resumable:
		return fmt.Errorf("%w: the agent supports neither session/load nor session/resume", errNotResumed)
	default:
		// No error code means "not found", and Gemini CLI may demand a login that a new session does not need.
		// A new session shows whether anything else is wrong.
		if err := s.conn.call(method, acp.LoadSessionRequest{SessionId: id, Cwd: s.Dir, McpServers: []acp.McpServer{}}, nil); err != nil {
			return fmt.Errorf("%w: %w", errNotResumed, err)
		}
	}
	if s.session, s.resumable = id, s.resumable && conversationID().MatchString(string(id)); s.resumable {
		s.Conversation = string(id)
		s.events.send(Event{Conversation: s.Conversation})
	}
	return nil
}

// prompt sends the prompt, and returns nil if the agent ends its turn normally.
func (s *acpTurn) prompt() error {
	text := s.Prompt
	if t := strings.TrimSpace(text); strings.HasPrefix(t, "/") || strings.HasPrefix(t, "$") {
		text = "Task: " + text // agents would take it for a slash command
	}
	s.prompted = true
	var r acp.PromptResponse
	err := s.conn.call(acp.AgentMethodSessionPrompt, acp.PromptRequest{SessionId: s.session, Prompt: []acp.ContentBlock{acp.TextBlock(text)}}, &r)
	s.messageLog.flush()
	if _, refused := errors.AsType[*acp.RequestError](err); err != nil {
		s.responded = refused
		return err
	}
	s.responded = true
	s.worked = true // a stop reason such as refusal is a response
	if s.agent.vendor == "gemini" || s.info.Name == "gemini-cli" {
		s.cost.priceGemini(s.agent.price, &r)
	}
	if r.StopReason != acp.StopReasonEndTurn {
		return fmt.Errorf("the agent stopped with the reason %q", shortLine(string(r.StopReason)))
	}
	return nil
}

// outcome describes a turn that ended with err.
func (s *acpTurn) outcome(err error) Outcome {
	out := Outcome{Status: Finished, Conversation: s.Conversation, Message: messageTail(s.message.String()), Denied: s.denied}
	if err != nil {
		out.Status, out.Reason, out.ResetsAt = classifyACPError(err, s.stderr.String(), s.prompted)
		out.Cause = acpCause(err)
	}
	switch out.Status {
	case Limited:
		out.ResetsAt = cmp.Or(s.resetsAt, out.ResetsAt)
	case Unauthorized:
		out.Reason = fmt.Sprintf("%s is not logged in: %s; %s", s.agent.name, strings.TrimSuffix(out.Reason, "."), s.agent.loginRemedy())
	case Forgotten:
		out.Conversation = ""
	}
	out.NoResponse = out.Status == Failed && !s.worked
	out.Usage = s.cost.final(s.responded)
	if rejected := out.Status == Limited || out.Status == Unauthorized; !s.prompted || rejected && !s.worked {
		out.Usage.Known = true // no model call succeeded
	}
	return out
}

package orders

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

const (
	chatCapability     = "shop:chat"
	chatSignal         = "message"
	maxMessageInterval = 3 * time.Second // for each customer
	messagesPerKey     = 12              // keys keep appearing, so that some are created during a growth
)

// message is sent to a keyed workflow, whose state lists the IDs of the messages that it has processed. The flags
// apply if the message is the first of its run.
type message struct {
	ID        string `json:"id"`
	Batches   bool   `json:"batches,omitempty"`    // the run waits for a second message
	FailsOnce bool   `json:"fails_once,omitempty"` // the run becomes a dead letter, so later messages may overtake it
}

// sent is a message that a customer has tried to send.
type sent struct {
	message
	request   api.KeyedSend
	receipt   string // empty until it is acknowledged
	sentAt    time.Time
	ackedAt   time.Time
	mayBeLost bool // by a restore
}

// stored reports whether the cluster must have the message.
func (s *sent) stored() bool { return s.receipt != "" && !s.mayBeLost }

// chat is the keyed handler. It is slow enough that messages arrive before, during and between runs.
func (l *Load) chat(ctx context.Context, history []string) ([]string, error) {
	first, err := durable.Signal[message](ctx, chatSignal)
	if err != nil {
		return nil, err
	}
	history = append(history, first.ID)
	if first.Batches {
		second, err := durable.Signal[message](ctx, chatSignal, durable.Timeout(2*time.Second))
		if err == nil {
			history = append(history, second.ID)
		} else if _, timedOut := errors.AsType[*durable.StepError](err); !timedOut {
			return nil, err
		}
	}
	return history, errOf(durable.Do(ctx, "reply", func(ctx context.Context) (bool, error) {
		if first.FailsOnce && l.visit("chat", order{Key: first.ID}) == 1 {
			return false, client.Permanent(errors.New(outOfStock))
		}
		return sleep(ctx, time.Second), ctx.Err()
	}))
}

func (l *Load) newMessage(rng *rand.Rand) *sent {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := len(l.sent) / messagesPerKey
	if rng.IntN(4) == 0 {
		key = rng.IntN(key + 1)
	}
	draw := rng.IntN(8)
	s := &sent{message: message{ID: fmt.Sprint("m", len(l.sent)), FailsOnce: draw == 0, Batches: draw > 4}, sentAt: time.Now()}
	s.request = api.KeyedSend{Task: specOf("chat"), Key: fmt.Sprint("chat-", key), Name: chatSignal, IdempotencyKey: s.ID}
	s.request.Value, _ = json.Marshal(s.message) // cannot fail
	l.sent = append(l.sent, s)
	return s
}

// sendMessage sends a new message, and sometimes repeats an old one.
func (l *Load) sendMessage(ctx context.Context, c *client.Client, rng *rand.Rand) error {
	s := l.newMessage(rng)
	receipt, err := c.SendKeyed(ctx, s.request)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Status == http.StatusNotFound {
		return nil // a node of a release without keyed workflows
	}
	if err != nil {
		return err
	}
	l.mu.Lock()
	s.receipt = receipt.Message
	s.ackedAt = time.Now()
	old := *l.sent[rng.IntN(len(l.sent))]
	l.mu.Unlock()
	if rng.IntN(3) > 0 || !old.stored() {
		return nil
	}
	receipt, err = c.SendKeyed(ctx, old.request)
	if err == nil && (!receipt.Duplicate || receipt.Message != old.receipt) {
		l.cfg.Report("message", "repeating %s returned %+v, want a duplicate of %s", old.ID, receipt, old.receipt)
	}
	return err
}

// checkChats checks the final state of each key. The customers must have stopped.
func (l *Load) checkChats(ctx context.Context) error {
	byKey := map[string][]*sent{}
	for _, s := range l.sent {
		byKey[s.request.Key] = append(byKey[s.request.Key], s)
	}
	for key, messages := range byKey {
		ref := api.KeyRef{Capability: chatCapability, Key: key}
		state, err := l.admin.KeyedState(ctx, ref)
		if err != nil {
			return fmt.Errorf("orders: reading %s: %w", key, err)
		}
		if state.OpenTaskID != "" || state.Unread > 0 {
			l.cfg.Report("unfinished", "%s ends with the open run %q and %d unread messages, want none", key, state.OpenTaskID, state.Unread)
		}
		if flaw := historyFlaw(historyOf(state.State), messages); flaw != "" {
			l.cfg.Report("message", "%s: %s in %s", key, flaw, state.State)
		}
		for _, s := range messages {
			if err := l.checkReply(ctx, ref, s); err != nil {
				l.cfg.Report("message", "%s: the reply to %s: %v", key, s.ID, err)
			}
		}
	}
	return nil
}

// historyOf returns nil for a missing or invalid state, whose messages then count as lost.
func historyOf(state json.RawMessage) (history []string) {
	_ = json.Unmarshal(state, &history)
	return history
}

// historyFlaw describes the first message of a key that is foreign, repeated, reordered or lost.
func historyFlaw(history []string, messages []*sent) string {
	var newest sent // of those processed so far
	for position, id := range history {
		i := slices.IndexFunc(messages, func(s *sent) bool { return s.ID == id })
		if i < 0 {
			return id + " belongs to another key"
		}
		s := messages[i]
		ordered := s.receipt != "" && !s.FailsOnce
		switch {
		case slices.Contains(history[:position], id):
			return id + " is repeated"
		case ordered && s.ackedAt.Before(newest.sentAt):
			return id + " is overtaken by " + newest.ID
		case s.sentAt.After(newest.sentAt):
			newest = *s
		}
	}
	for _, s := range messages {
		if s.stored() && !slices.Contains(history, s.ID) {
			return s.ID + " is lost"
		}
	}
	return ""
}

// checkReply checks that a message's reply comes from the run that has added it to the state.
func (l *Load) checkReply(ctx context.Context, key api.KeyRef, s *sent) error {
	if !s.stored() {
		return nil
	}
	l.checks.Checked("message")
	reply, err := l.admin.KeyedReply(ctx, key, s.receipt, 0)
	if err != nil {
		return err
	}
	if reply.TaskID == "" {
		return errors.New("no run owns the message")
	}
	run, err := l.admin.Task(ctx, reply.TaskID, 0)
	if err != nil {
		return err
	}
	if slices.Contains(historyOf(run.Input), s.ID) || !slices.Contains(historyOf(run.Result), s.ID) {
		return fmt.Errorf("its run turned %s into %s\n%s", run.Input, run.Result, l.explain(ctx, &run))
	}
	return nil
}

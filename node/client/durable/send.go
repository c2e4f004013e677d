package durable

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/retrywatch"
)

// Send appends a message to the mailbox of a key, and starts a run of the [Keyed] handler if none is open. A full
// mailbox is retried for the app's patience.
//
// Its options are [Customer] and [Key], the message's idempotency key. Pass a key to be able to repeat the call after
// [client.ErrNoAnswer] or [api.RetrySameKey].
// In a handler the call is a step, so a replay does not repeat it, and a rejection is a [*StepError].
func (d *Declared[In, Out]) Send(ctx context.Context, key, name string, value any, options ...Option) (*Message[Out], error) {
	in, err := d.sendRequest(ctx, key, name, value, options)
	if err != nil {
		return nil, err
	}
	post := func(ctx context.Context, in api.KeyedSend) (string, error) {
		if err := d.putLimit(ctx, in.Task.FleetID); err != nil {
			return "", err
		}
		receipt, err := d.app.clientFor(ctx).SendKeyed(ctx, in)
		return receipt.Message, err
	}
	var id string
	if _, outside := runOf(ctx); outside != nil {
		id, err = post(d.app.traced(ctx), in)
	} else {
		id, err = sendAsStep(ctx, in, post)
	}
	if err != nil {
		return nil, err
	}
	return d.KeyHandle(key).Message(id), nil
}

func (d *Declared[In, Out]) sendRequest(ctx context.Context, key, name string, value any, options []Option) (in api.KeyedSend, err error) {
	s := d.declaredSettings()
	if s.needsInput() {
		return in, errors.New("durable: a message has no input for KeyBy or a limit's key; declare the capability without them")
	}
	if err := s.set(forSend|forMessage, options); err != nil {
		return in, err
	}
	in = api.KeyedSend{Task: s.spec, Key: key, Name: name, IdempotencyKey: s.spec.IdempotencyKey, StateTTLSeconds: s.stateTTL.Seconds()}
	for _, text := range []string{key, name, cmp.Or(in.IdempotencyKey, key)} {
		if text == "" || len(text) > api.MaxKeyBytes || !utf8.ValidString(text) {
			return in, fmt.Errorf("durable: invalid key or message name %.100q; use 1 to %d bytes of UTF-8", text, api.MaxKeyBytes)
		}
	}
	in.Task.IdempotencyKey = ""
	in.Task.FleetID = cmp.Or(in.Task.FleetID, d.fleet(ctx))
	if d.isKeyed() { // the declared deadline counts from the start of each run
		in.Task.Deadline = nil
	}
	if in.Value, err = stable.JSON(value); err != nil {
		return in, fmt.Errorf("durable: the message %q is not JSON: %w", name, err)
	}
	if d.limit != nil {
		in.Task.Limit, err = d.limit.of(nil, nil)
	}
	return in, err
}

// postMessage returns the ID of the message that it has sent.
type postMessage func(context.Context, api.KeyedSend) (string, error)

// sendAsStep names the step after the address, so that messages to different keys can be sent concurrently.
func sendAsStep(ctx context.Context, in api.KeyedSend, post postMessage) (string, error) {
	address := sha256.Sum256(fmt.Appendf(nil, "%s:%s\n%s\n%s", in.Task.Action, in.Task.Target, in.Key, in.Name))
	s, err := beginStep(ctx, fmt.Sprintf("!send:%x", address[:8]), &settings{}, cmp.Or(in.IdempotencyKey, string(in.Value)))
	if err != nil {
		return "", err
	}
	defer s.end()
	if !s.replays() {
		if err := s.sendMessage(ctx, in, post); err != nil {
			return "", err
		}
	}
	id, err := outcome[string](s.run, s.name, api.StepValue)
	return inTurn(s, id, err)
}

// sendMessage saves an idempotency key before it sends. One derived from the step's name would repeat after [Continue].
// Only a rejection fails the step. A full mailbox releases the task, because its reader may need the slot.
func (s *scope) sendMessage(ctx context.Context, in api.KeyedSend, post postMessage) (err error) {
	r := s.run
	began := time.Now()
	in.Task.CreatorTaskID = r.Lease.TaskID
	if in.IdempotencyKey == "" {
		in.IdempotencyKey, err = Do(s.context(ctx), "id", func(context.Context) (string, error) { return rand.Text(), nil })
		if err != nil {
			return err
		}
	}
	sending, giveUp := context.WithCancel(ctx)
	defer giveUp()
	observe := func(err error) {
		e, ok := errors.AsType[*api.Error](err)
		if ok && e.Status == http.StatusTooManyRequests && repeatable(r.Lease.Guarantee) {
			giveUp()
		}
	}
	id, failure := persist(retrywatch.With(sending, observe), r, func(ctx context.Context) (string, error) {
		id, err := post(ctx, in)
		observe(err)
		return id, err
	})
	if failure != nil && rejection(failure) == nil {
		if err := r.stopped(ctx); err != nil {
			return err
		}
		return s.release(client.Release(failure, quotaWait))
	}
	value, _ := json.Marshal(id) // a string
	return s.saveOutcome(api.StepRequest{Name: s.name, Value: value, Fingerprint: s.fingerprint, TookSeconds: time.Since(began).Seconds()}, failure)
}

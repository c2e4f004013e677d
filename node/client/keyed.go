package client

import (
	"context"
	"crypto/rand"
	"net/url"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
)

// SendKeyed appends a message to a key's mailbox, and starts a run if none is open.
func (c *Client) SendKeyed(ctx context.Context, in api.KeyedSend) (api.KeyedReceipt, error) {
	// JSON would replace invalid bytes, and so merge different keys.
	if err := validateUTF8(in.Task, api.TaskSpec{IdempotencyKey: in.Key}, api.TaskSpec{IdempotencyKey: in.IdempotencyKey}); err != nil {
		return api.KeyedReceipt{}, err
	}
	if in.IdempotencyKey == "" { // the request may be repeated
		in.IdempotencyKey = rand.Text()
	}
	return post[api.KeyedReceipt](ctx, c, requestTimeout, "/v1/keyed/send", in)
}

// KeyedReply returns the run that owns a message. It waits up to wait (at most a minute) for one.
func (c *Client) KeyedReply(ctx context.Context, key api.KeyRef, message string, wait time.Duration) (api.KeyedReply, error) {
	q := keyQuery(key, "message", message)
	return get[api.KeyedReply](ctx, c, setWait(q, wait), "/v1/keyed/reply", q)
}

// KeyedOutcome is like [Client.KeyedReply], but waits for the run to end. The reply's Task is nil until then.
func (c *Client) KeyedOutcome(ctx context.Context, key api.KeyRef, message string, wait time.Duration) (api.KeyedReply, error) {
	q := keyQuery(key, "message", message, "outcome", "true")
	return get[api.KeyedReply](ctx, c, setWait(q, wait), "/v1/keyed/reply", q)
}

// KeyedState returns the state of a key.
func (c *Client) KeyedState(ctx context.Context, key api.KeyRef) (api.KeyedState, error) {
	return get[api.KeyedState](ctx, c, requestTimeout, "/v1/keyed", keyQuery(key))
}

// DeleteKeyed deletes the state and the published values of a key that has no open run.
func (c *Client) DeleteKeyed(ctx context.Context, in api.KeyedDelete) (api.KeyedDeleted, error) {
	if in.Erase || in.Cancel {
		ctx = longRunning(ctx)
	}
	return post[api.KeyedDeleted](ctx, c, requestTimeout, "/v1/keyed/delete", in)
}

// ListKeyed returns a page of a fleet's keys, without their states.
func (c *Client) ListKeyed(ctx context.Context, f api.KeyedFilter) (api.KeyedPage, error) {
	q := query("fleet_id", f.FleetID, "capability", f.Capability, "limit", strconv.Itoa(f.Limit), "cursor", f.Cursor)
	return get[api.KeyedPage](ctx, c, requestTimeout, "/v1/keyed/list", q)
}

// KeyedValues is like [Client.TaskValues] for the values that the runs of a key have published.
func (c *Client) KeyedValues(ctx context.Context, key api.KeyRef, name string, after uint64, wait time.Duration) (api.PublishedValues, error) {
	q := keyQuery(key, "name", name, "after", strconv.FormatUint(after, 10))
	return get[api.PublishedValues](ctx, c, setWait(q, wait), "/v1/keyed/values", q)
}

// TaskValues returns the published value of that name, or all values if name is empty. It waits up to wait (at most a
// minute) until their version differs from after, or the task ends.
func (c *Client) TaskValues(ctx context.Context, id, name string, after uint64, wait time.Duration) (api.PublishedValues, error) {
	q := query("name", name, "after", strconv.FormatUint(after, 10))
	return get[api.PublishedValues](ctx, c, setWait(q, wait), "/v1/tasks/"+segment(id)+"/values", q)
}

func keyQuery(key api.KeyRef, more ...string) url.Values {
	q := query(more...)
	q.Set("capability", key.Capability)
	q.Set("key", key.Key)
	if key.FleetID != "" {
		q.Set("fleet_id", key.FleetID)
	}
	return q
}

// setWait makes a request a long poll, and returns its timeout.
func setWait(q url.Values, wait time.Duration) time.Duration {
	wait = max(min(wait, time.Minute), 0)
	if wait > 0 {
		q.Set("wait", wait.String())
	}
	return requestTimeout + wait
}

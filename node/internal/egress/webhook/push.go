package webhook

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/egress/dial"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// push is a push subscription as stored in the ledger. Its token and credentials are stored
// separately, as the destination's secret.
type push struct {
	TaskID string `json:"task_id"`
	URL    string `json:"url"`
	Scheme string `json:"scheme,omitempty"`
	pushCreator
}

type pushSecret struct {
	Token       string `json:"token,omitempty"`
	Credentials string `json:"credentials,omitempty"`
}

const (
	maxPushes     = 16 // per task
	maxPushSecret = 4 << 10
	defaultPush   = "default" // ID of a task's first subscription without one
)

// progressPause limits the pushes of a task that reports progress quickly, because each one is a write to the control shard.
const progressPause = 250 * time.Millisecond

// lateLinger is how long a subscription to a task that had already finished can still be read.
const lateLinger = time.Minute

func pushName(task, id string) string { return classPush + task + "/" + id }

// SetPush creates or replaces an A2A push subscription, which receives the task's current status
// and every change. If p has no task ID, SetPush only validates it.
func (n *Service) SetPush(ctx context.Context, p api.Push) (api.Push, error) {
	switch {
	case len(p.ID) > maxNameBytes || strings.Trim(p.ID, nameChars) != "":
		return p, problem.InvalidWebhook.Errorf("id %.80q must be 1 to %d letters, digits, dots, hyphens or underscores", p.ID, maxNameBytes)
	case len(p.Token)+len(p.Credentials) > maxPushSecret || len(p.Scheme) > maxNameBytes || strings.ContainsFunc(p.Token+p.Credentials+p.Scheme, func(c rune) bool { return c < ' ' || c > '~' }):
		return p, problem.InvalidWebhook.Errorf("token and authentication must be printable ASCII, at most %d bytes in total", maxPushSecret)
	}
	if err := n.permitURL(p.URL, false); err != nil {
		return p, err
	}
	if err := n.Upgraded(ctx, "push notifications"); err != nil || p.TaskID == "" {
		return p, err
	}
	release, err := n.slots.acquire(ctx, pushName(p.TaskID, ""), 1) // concurrent requests must not choose the same ID
	if err != nil {
		return p, problem.From(err)
	}
	defer release()
	list, err := n.Pushes(ctx, p.TaskID)
	if err != nil {
		return p, err
	}
	if p.ID == "" {
		p.ID = n.choosePushID(&p)
	}
	if len(list) >= maxPushes && !slices.ContainsFunc(list, func(x api.Push) bool { return x.ID == p.ID }) {
		return p, problem.InvalidWebhook.Errorf("the task already has the maximum of %d push subscriptions", len(list))
	}
	fleet, err := n.tasks.FleetOf(ctx, p.TaskID)
	if err != nil {
		return p, err
	}
	c := api.CallerOf(ctx)
	x := control.Outlet{Name: pushName(p.TaskID, p.ID), Fleet: fleet, By: c.Name}
	creator := pushCreator{TokenID: c.Token, Shared: c.Fleet == "" && slices.Contains(c.Roles, api.RoleAgent) && !slices.Contains(c.Roles, api.RoleAdmin)}
	if x.About, err = json.Marshal(push{p.TaskID, p.URL, p.Scheme, creator}); err != nil {
		return p, problem.Internal(err)
	}
	if p.Token+p.Credentials != "" {
		b, err := json.Marshal(pushSecret{p.Token, p.Credentials})
		if err != nil {
			return p, problem.Internal(err)
		}
		n.seal(&x, string(b))
	}
	return p, n.change(ctx, p.ID, &control.OutletPut{Outlet: x})
}

// choosePushID names a subscription that has no ID. It replaces only one with the same URL, so that a
// repeated request adds nothing.
func (n *Service) choosePushID(p *api.Push) string {
	sum := sha256.Sum256([]byte(p.TaskID + p.URL))
	id := "url-" + hex.EncodeToString(sum[:8])
	n.Control.View(func(c *control.Control) {
		_, known := c.Outlet(pushName(p.TaskID, id))
		first, taken := c.Outlet(pushName(p.TaskID, defaultPush))
		if about := new(push); !known && (!taken || json.Unmarshal(first.About, about) == nil && about.URL == p.URL) {
			id = defaultPush
		}
	})
	return id
}

// Pushes returns a task's push subscriptions.
func (n *Service) Pushes(ctx context.Context, task string) ([]api.Push, error) {
	if err := n.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
		return nil, problem.From(err)
	}
	list := []api.Push{}
	n.Control.View(func(c *control.Control) {
		for _, x := range c.Outlets() {
			if id, ok := strings.CutPrefix(x.Name, pushName(task, "")); ok && n.authorized(c, x) {
				p, _, _ := n.pushOf(x)
				p.ID = id
				if by := api.CallerOf(ctx); by.Proven() && !creatorOf(x).is(&by, x.By) { // only the creator may see the token and the URL query
					p.Token = ""
					p.URL, _, _ = strings.Cut(p.URL, "?")
				}
				list = append(list, p)
			}
		}
	})
	return list, nil
}

func (n *Service) pushOf(x *control.Outlet) (p api.Push, secret pushSecret, err error) {
	about := new(push)
	if err = json.Unmarshal(x.About, about); err != nil {
		return p, secret, err
	}
	if len(x.Sealed) > 0 {
		var text string
		if text, err = n.Secret(x); err == nil {
			err = json.Unmarshal([]byte(text), &secret)
		}
	}
	return api.Push{TaskID: about.TaskID, URL: about.URL, Scheme: about.Scheme, Token: secret.Token}, secret, err
}

// RemovePush deletes an A2A push subscription.
func (n *Service) RemovePush(ctx context.Context, task, id string) error {
	err := n.change(ctx, "push notification "+id, &control.OutletRemove{Name: pushName(task, id), By: api.CallerOf(ctx).Name})
	if e := problem.FromOrNil(err); e != nil && e.Status == http.StatusNotFound {
		return nil // deletion is idempotent
	}
	return err
}

// runPush delivers a task's current status and every change until the task finishes, or until the
// token that created the subscription loses access to it.
func (n *Service) runPush(ctx context.Context, x *control.Outlet, shard uint32) {
	p, secret, err := n.pushOf(x)
	s, ok := n.cursorOf(x.Name, shard)
	if !ok {
		return
	}
	l := &notification{url: p.URL, header: http.Header{}}
	if secret.Token != "" {
		l.secrets = []string{secret.Token}
		l.header.Set("X-A2A-Notification-Token", secret.Token)
	}
	if p.Scheme != "" {
		l.header.Set("Authorization", p.Scheme+" "+secret.Credentials)
	}
	var t, shown api.Task // as stored, and with the subscriber's question
	for ctx.Err() == nil {
		if err == nil {
			t, err = n.tasks.Follow(ctx, p.TaskID, t, time.Minute)
		}
		if err == nil {
			shown, err = n.WithQuestion(api.WithCaller(ctx, n.subscriber(x)), t)
		}
		if e := problem.FromOrNil(err); e != nil {
			if e.Status != http.StatusNotFound && ctx.Err() == nil {
				route.Sleep(ctx, dial.LongestPause/10)
				p, secret, err = n.pushOf(x)
				t = api.Task{} // its status may not have been sent
				continue
			}
			n.endPush(ctx, x.Name)
			return
		}
		if !n.stillAuthorized(x) {
			n.endPush(ctx, x.Name)
			return
		}
		mark, body, ended := n.renderPush(&shown)
		if mark != s.Mark {
			if l.id, err = n.pushID(p.TaskID, strings.TrimPrefix(x.Name, pushName(p.TaskID, "")), mark, &s); err != nil {
				t = api.Task{} // read it again after the pause
				continue
			}
			l.body = body
			if !n.deliverPush(ctx, x, l, &s) {
				return
			}
			s.Seq, s.Mark, s.Tries, s.Millis, s.Why = s.Seq+1, mark, 0, 0, ""
			if !ended && !n.saveCursor(ctx, x.Name, s) {
				return
			}
			if !ended && len(t.Progress) > 0 {
				route.Sleep(ctx, progressPause)
			}
		}
		if ended {
			late := t.UpdatedAt.UnixMilli() <= x.Millis
			if late && len(n.all.Load().destinations) < control.MaxOutlets/2 && n.saveCursor(ctx, x.Name, s) {
				route.Sleep(ctx, lateLinger)
			}
			n.endPush(ctx, x.Name)
			return
		}
	}
}

// deliverPush retries one notification until it is accepted or dropped. It returns false if ctx is
// done or the subscription was deleted.
func (n *Service) deliverPush(ctx context.Context, x *control.Outlet, l *notification, s *control.Sent) bool {
	for ctx.Err() == nil {
		if creatorOf(x).TokenID != "" && n.AwaitControl(ctx) != nil { // the token may have been revoked through another node
			route.Sleep(ctx, dial.FirstPause)
			continue
		}
		if !n.stillAuthorized(x) {
			n.endPush(ctx, x.Name)
			return false
		}
		err := contain.Call(n.Cfg.Logger, "push notification", func() error { return n.post(ctx, l) })
		if err == nil {
			return true
		}
		if isGone(err) {
			n.endPush(ctx, x.Name)
			return false
		}
		if n.failed(s, err); shouldGiveUp(n.LedgerMillis()-s.Millis, giveUpAfter, s.Tries, err) {
			n.Cfg.Logger.Warn("dropping a push notification after failed deliveries", "layer", "L2", "subscription", x.Name, "error", err)
			s.Lost++
			return true
		}
		if !n.saveCursor(ctx, x.Name, *s) {
			return false
		}
		route.Sleep(ctx, retryDelay(s.Tries, giveUpAfter, err))
	}
	return false
}

func (n *Service) endPush(ctx context.Context, name string) {
	if ctx.Err() == nil {
		n.Do(ctx, spec.ControlShard, []ledger.Command{&control.OutletRemove{Name: name, By: n.ID.NodeID}}) // on failure, a later worker removes it
	}
}

// pushCreator identifies the API token that created a push subscription.
type pushCreator struct {
	// TokenID is empty if the caller had no token, or if an earlier release stored the subscription.
	TokenID string `json:"token_id,omitempty"`
	Shared  bool   `json:"shared,omitempty"` // an agent token without a fleet
}

func creatorOf(x *control.Outlet) (p pushCreator) {
	_ = json.Unmarshal(x.About, &p) // encoded by SetPush
	return p
}

// is reports whether the caller created a subscription whose recorded author is by.
func (p pushCreator) is(c *api.Caller, by string) bool {
	if p.TokenID != "" {
		return p.TokenID == c.Token
	}
	return c.Name == by
}

// authorized reports whether the token that created a subscription can still read its task.
func (n *Service) authorized(c *control.Control, x *control.Outlet) bool {
	p := creatorOf(x)
	if p.TokenID == "" {
		return true
	}
	prefix, err := hex.DecodeString(p.TokenID)
	t, exists := c.TokenWithPrefix(prefix)
	return err == nil && exists && (t.EndMillis == 0 || n.LedgerMillis() < t.EndMillis) && !(p.Shared && n.fleets.IsClosed(x.Fleet))
}

// subscriber returns the caller that created a subscription, with the roles of its token.
func (n *Service) subscriber(x *control.Outlet) api.Caller {
	caller := api.Caller{Name: x.By}
	if prefix, _ := hex.DecodeString(creatorOf(x).TokenID); len(prefix) > 0 {
		caller.Known = api.KnownToken
		n.Control.View(func(c *control.Control) {
			if token, exists := c.TokenWithPrefix(prefix); exists {
				caller.Roles = token.Roles
			}
		})
	}
	return caller
}

// stillAuthorized is like authorized, but locks the local replica itself.
func (n *Service) stillAuthorized(x *control.Outlet) (ok bool) {
	n.Control.View(func(c *control.Control) { ok = n.authorized(c, x) })
	return ok
}

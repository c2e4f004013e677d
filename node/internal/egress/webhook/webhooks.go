package webhook

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"net/netip"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Webhook limits.
const (
	maxWebhooks    = 64
	maxNameBytes   = 64
	maxSecretBytes = 512
	maxFilter      = 64
	maxSeconds     = 30 * 24 * 60 * 60 // of the retry period, and of the overlap of two secrets
)

// nameChars are the characters allowed in a name, which appears in URL paths.
const nameChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."

func (n *Service) check(ctx context.Context, in *api.NewWebhook, listed bool) error {
	switch {
	case in.Name == "" || len(in.Name) > maxNameBytes || strings.Trim(in.Name, nameChars) != "" || strings.Trim(in.Name, ".") == "":
		return problem.InvalidWebhook.Errorf("name %.80q must be 1 to %d letters, digits, dots, hyphens or underscores", in.Name, maxNameBytes)
	case in.FleetManaged && in.FleetID == "":
		return problem.InvalidWebhook.Errorf("fleet_managed requires fleet_id")
	case max(len(in.Events), len(in.States)) > maxFilter:
		return problem.InvalidWebhook.Errorf("events and states are limited to %d entries each", maxFilter)
	case in.RetrySeconds < 0 || in.RetrySeconds > maxSeconds:
		return problem.InvalidWebhook.Errorf("retry_seconds is %d; must be 1 to %d (30 days)", in.RetrySeconds, maxSeconds)
	case in.OverlapSeconds != nil && (*in.OverlapSeconds < 0 || *in.OverlapSeconds > maxSeconds):
		return problem.InvalidWebhook.Errorf("overlap_seconds is %d; must be 0 to %d (30 days)", *in.OverlapSeconds, maxSeconds)
	case len(in.Secret) > maxSecretBytes || in.Secret != "" && len(in.Secret) < 16:
		return problem.InvalidWebhook.Errorf("the secret has %d bytes; must be 16 to %d", len(in.Secret), maxSecretBytes)
	}
	if s, ok := strings.CutPrefix(in.Secret, secretPrefix); ok {
		if _, err := base64.StdEncoding.DecodeString(s); err != nil {
			return problem.InvalidWebhook.Errorf("a secret that starts with %s must continue with valid base64", secretPrefix)
		}
	}
	for _, e := range in.Events {
		if !ledger.KnownVerb(e) {
			return problem.InvalidWebhook.Errorf("unknown event %.80q; use a verb shown by quorate ledger log, for example complete", e)
		}
	}
	for i, s := range in.States {
		state, err := ledger.ParseState(s)
		if err != nil {
			return problem.UnknownTaskState(s, spec.StateNames())
		}
		in.States[i] = state.String()
	}
	if e := spec.CheckBy(in.By); e != nil {
		return e
	}
	for _, f := range [...]struct{ field, name string }{{"fleet_id", in.FleetID}, {"action", in.Action}, {"target", in.Target}, {"agent_id", in.AgentID}} {
		if e := spec.CheckName(problem.InvalidWebhook.Errorf, f.field, f.name); e != nil {
			return e
		}
	}
	if in.FleetID != "" {
		if e := n.fleets.Admit(ctx, in.FleetID); e != nil {
			return e
		}
	}
	return n.permitURL(in.URL, listed)
}

// PutWebhook creates or updates a webhook. A new webhook receives events from now on. An update keeps the
// delivery cursor. Unless in.Replace is set, it also keeps any filters that the request omits.
func (n *Service) PutWebhook(ctx context.Context, in api.NewWebhook) (api.Webhook, error) {
	none := api.Webhook{}
	fleet := api.CallerOf(ctx).Fleet
	if err := n.Upgraded(ctx, "webhooks"); err != nil {
		return none, err
	}
	if err := n.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
		return none, problem.From(err)
	}
	old, many := n.webhookOf(classWebhook+in.Name, fleet)
	if old != nil && fleet != "" && old.Fleet != fleet {
		return none, problem.InvalidWebhook.Errorf("the webhook name %s is in use by another fleet", in.Name)
	}
	if err := n.MayChange(ctx, control.ObjectIn(control.TableOutlets, classWebhook+in.Name)); err != nil {
		return none, err
	}
	listed := fleet == "" && !in.FleetManaged
	if old != nil && !in.Replace {
		var h webhook
		if err := json.Unmarshal(old.About, &h); err != nil {
			return none, problem.Internal(err)
		}
		h.fillIn(&in, old.Fleet)
		listed = listed && (h.Listed || h.URL != in.URL) // a URL that a fleet-scoped caller chose still needs an allowlist entry
	}
	if err := n.check(ctx, &in, listed); err != nil {
		return none, err
	}
	x := control.Outlet{Name: classWebhook + in.Name, Fleet: in.FleetID, By: in.By}
	if old == nil && many >= maxWebhooks {
		return none, problem.InvalidWebhook.Errorf("the cluster already has the maximum of %d webhooks; remove one first", many)
	}
	return n.store(ctx, &in, old, &x, listed)
}

// store completes the webhook x from a valid request, and stores it. old is the current webhook, or nil.
func (n *Service) store(ctx context.Context, in *api.NewWebhook, old, x *control.Outlet, listed bool) (out api.Webhook, err error) {
	if in.RetrySeconds != 0 {
		if err := n.RequireFormat(ctx, ledger.Format3, "a webhook's retry period"); err != nil {
			return out, err
		}
	}
	h := &webhook{URL: in.URL, Events: in.Events, States: in.States, Action: in.Action, Target: in.Target, AgentID: in.AgentID, Listed: listed, RetrySeconds: in.RetrySeconds}
	h.IDSuffix = n.clusterSuffix(old)
	generated, err := n.setSecret(ctx, in, old, x, h)
	if err != nil {
		return out, err
	}
	if old == nil {
		if x.Sent, err = n.places(ctx); err != nil {
			return out, err
		}
	}
	if x.About, err = json.Marshal(h); err != nil {
		return out, problem.Internal(err)
	}
	if err := n.change(ctx, in.Name, n.guarded(ctx, &control.OutletPut{Outlet: *x})); err != nil {
		return out, err
	}
	if old != nil && (old.Disabled() || n.storesEvents() && configOf(old).URL != in.URL) {
		if err := n.enable(ctx, x); err != nil {
			return out, err
		}
	}
	x.Millis = n.LedgerMillis()
	n.Control.View(func(c *control.Control) { out = n.describe(c, x) })
	out.Secret, out.Warning = generated, secretWarning(in.Secret) // a secret that the caller supplied is not echoed
	return out, nil
}

// fillIn copies the stored filters that an update omits, so that replacing a secret does not widen the set of
// events sent. To clear a filter, the update must give an empty, non-nil list.
func (h *webhook) fillIn(in *api.NewWebhook, fleet string) {
	in.FleetID, in.AgentID = cmp.Or(in.FleetID, fleet), cmp.Or(in.AgentID, h.AgentID)
	in.Action, in.Target = cmp.Or(in.Action, h.Action), cmp.Or(in.Target, h.Target)
	in.RetrySeconds = cmp.Or(in.RetrySeconds, h.RetrySeconds)
	if in.Events == nil && in.States == nil { // the two fields form one filter, so setting either replaces both
		in.Events, in.States = h.Events, h.States
	}
}

// fleetManaged reports whether the administrators of a webhook's fleet may change it.
func fleetManaged(x *control.Outlet) bool { return x.Fleet != "" && !configOf(x).Listed }

// webhookOf returns the named webhook, if any, and the number of webhooks that a fleet manages. The
// empty fleet counts those of the cluster's administrators.
func (n *Service) webhookOf(name, manager string) (found *control.Outlet, many int) {
	n.Control.View(func(c *control.Control) {
		for _, x := range c.Outlets() {
			if strings.HasPrefix(x.Name, classWebhook) && fleetManaged(x) == (manager != "") && (manager == "" || manager == x.Fleet) {
				many++
			}
			if x.Name == name {
				found = x
			}
		}
	})
	return found, many
}

// Webhooks returns the webhooks visible to the caller and the host allowlist.
func (n *Service) Webhooks(ctx context.Context) (api.WebhookList, error) {
	out := api.WebhookList{Webhooks: []api.Webhook{}, Hosts: []api.AllowedHost{}}
	if err := n.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
		return out, problem.From(err)
	}
	n.Control.View(func(c *control.Control) {
		for _, x := range c.Outlets() {
			if host, ok := strings.CutPrefix(x.Name, classHost); ok {
				out.Hosts = append(out.Hosts, api.AllowedHost{Host: host, By: x.By})
			}
		}
	})
	out.Webhooks = n.describeAll(api.CallerOf(ctx).Fleet)
	return out, nil
}

// visibleWebhook returns the named webhook if it is visible to the caller's fleet.
func (n *Service) visibleWebhook(ctx context.Context, name string) (*control.Outlet, error) {
	if err := n.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
		return nil, problem.From(err)
	}
	x, _ := n.webhookOf(classWebhook+name, "")
	if fleet := api.CallerOf(ctx).Fleet; x == nil || fleet != "" && fleet != x.Fleet {
		return nil, problem.NoWebhook.Errorf("there is no webhook %.80s", name)
	}
	return x, nil
}

// managedWebhook returns the named webhook if the caller may change it.
func (n *Service) managedWebhook(ctx context.Context, name string) (*control.Outlet, error) {
	x, err := n.visibleWebhook(ctx, name)
	if err != nil {
		return nil, err
	}
	return x, n.MayChange(ctx, control.ObjectIn(control.TableOutlets, x.Name))
}

// RemoveWebhook deletes a webhook and discards its undelivered events.
func (n *Service) RemoveWebhook(ctx context.Context, name string) error {
	x, err := n.managedWebhook(ctx, name)
	if err != nil {
		return err
	}
	return n.remove(ctx, x)
}

// TestWebhook sends one test event from this node, without retries.
func (n *Service) TestWebhook(ctx context.Context, name string) (api.WebhookTest, error) {
	x, err := n.managedWebhook(ctx, name)
	if err != nil {
		return api.WebhookTest{}, err
	}
	h := new(webhook)
	if err := json.Unmarshal(x.About, h); err != nil {
		return api.WebhookTest{}, problem.Internal(err)
	}
	began := time.Now()
	err = n.sendEvent(ctx, x, h, &api.Record{Verb: "test", Time: time.UnixMilli(n.LedgerMillis()).UTC(), FleetID: x.Fleet, Actor: api.CallerOf(ctx).Name, Detail: "test event from quorate webhook test"})
	out := api.WebhookTest{Delivered: err == nil, TookMS: time.Since(began).Milliseconds()}
	if err != nil {
		out.Status, out.Error = responseOf(err).status, short(err)
	}
	return out, nil
}

// AllowHost adds a host to the allowlist.
func (n *Service) AllowHost(ctx context.Context, host string) (api.AllowedHost, error) {
	by := api.CallerOf(ctx).Name
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	name, wild := strings.CutPrefix(host, "*.")
	ip, err := netip.ParseAddr(name)
	if name == "" || len(name) > 253 || err != nil && strings.Trim(name, strings.ToLower(nameChars)) != "" || wild && (err == nil || !strings.Contains(name, ".")) {
		return api.AllowedHost{}, problem.InvalidWebhook.Errorf("host %.80q must be a host name, an IP address without a port, or a wildcard such as *.example.org", host)
	}
	if err == nil && !wild {
		host = ip.String()
	}
	if e := spec.CheckBy(by); e != nil {
		return api.AllowedHost{}, e
	}
	if err := n.Upgraded(ctx, "webhooks"); err != nil {
		return api.AllowedHost{}, err
	}
	return api.AllowedHost{Host: host, By: by}, n.change(ctx, host, &control.OutletPut{Outlet: control.Outlet{Name: classHost + host, About: []byte("{}"), By: by}})
}

// ForbidHost removes a host from the allowlist.
func (n *Service) ForbidHost(ctx context.Context, host string) error {
	err := n.change(ctx, "host "+host+" on the allowlist", &control.OutletRemove{Name: classHost + strings.ToLower(host), By: api.CallerOf(ctx).Name})
	if err == nil {
		n.Propagate(ctx)
	}
	return err
}

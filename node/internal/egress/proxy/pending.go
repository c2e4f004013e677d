package proxy

import (
	"context"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/dial"
	"github.com/quorate/quorate/node/internal/egress/metering"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Polling of pending charges. The pause is half of a charge's age up to pollMillis, and at least age/pollAgePart.
const (
	pollMillis    = 30_000
	pollAgePart   = 128
	missingMillis = 60_000            // the estimate stays if the origin does not have the result at this age
	pendingMillis = 7 * 24 * 3600_000 // and in any case at this age
	maxFollowed   = 1 << 10           // per node; see follow
)

const idChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"

var storedResult = regexp.MustCompile(`/(responses|interactions|batches)/`)

// scopeHeaders select the project that stores a result. Without them, the origin does not find it.
var scopeHeaders = []string{"Openai-Organization", "Openai-Project", "X-Goog-User-Project"}

// pendingPath returns the path and query at which the origin will report the call's usage, or "" if there is none
// or the ledger is older than minFormat. Each of the call's scopeHeaders follows as "#NAME=VALUE".
func (c *call) pendingPath(minFormat uint8) string {
	id, pending := c.meter.Stored()
	if !pending || strings.Trim(id, idChars) != "" || c.n.FormatOf(spec.ControlShard) < minFormat {
		return ""
	}
	path := strings.TrimSuffix(c.place.escaped, "/") + "/" + id
	if version := c.in.URL.Query().Get("api-version"); version != "" { // Azure
		path += "?" + withoutToken("api-version="+url.QueryEscape(version), c.token)
	}
	for _, name := range scopeHeaders {
		if value := c.in.Header.Get(name); value != "" && strings.Trim(value, idChars) == "" && !strings.Contains(value, c.token) {
			path += "#" + name + "=" + value
		}
	}
	return spec.Truncate(path, 4*maxTextBytes)
}

// parsePending splits a result of pendingPath.
func parsePending(pending string) (path, query string, header http.Header) {
	parts := strings.Split(pending, "#")
	path, query, _ = strings.Cut(parts[0], "?")
	header = http.Header{"Anthropic-Version": {"2023-06-01"}}
	for _, field := range parts[1:] {
		name, value, _ := strings.Cut(field, "=")
		header.Set(name, value)
	}
	return path, query, header
}

// follow polls for a response's usage before format 4, which stores no pending charges. The call keeps its reservation.
func (n *Proxy) follow(c *call, charge metering.Charge, path string) {
	defer n.followed.Add(-1)
	x := &control.Charge{Pending: path, Call: c.record(charge)}
	n.budgets.Progress(c.taken, x.Call, "")
	ctx, cancel := context.WithTimeout(n.Ctx, time.Hour)
	defer cancel()
	for wait := time.Second; route.Sleep(ctx, wait); wait = min(2*wait, millis(pollMillis)) {
		usage, err := n.storedUsage(ctx, x)
		if err == nil {
			charge = usage
		}
		if err == nil || err == errNoUsage {
			break
		}
		route.Sleep(ctx, dial.BackoffIn(err).Delay)
	}
	n.budgets.Settle(c.taken, c.record(charge), "")
	n.count(c.who.Fleet, c.name, &charge)
}

func (n *Proxy) pendingCharges() (list []*control.Charge) {
	n.Control.View(func(c *control.Control) { list = c.Charges() })
	return slices.DeleteFunc(list, func(x *control.Charge) bool { return x.Pending == "" })
}

// raiseToLastSettled raises the estimate of a background call to the usage of the latest similar one. Such a call can
// cost far more than its request suggests.
func (n *Proxy) raiseToLastSettled(c *control.Call) {
	n.Control.View(func(control *control.Control) {
		for _, x := range slices.Backward(control.Charges()) {
			old := &x.Call
			similar := old.Credential == c.Credential && old.Path == c.Path && old.Model == c.Model
			if similar && !old.Estimated && !control.PurgedFleet(old.Fleet).OwnsCall(old.Millis) {
				c.In, c.Out, c.Nano = max(c.In, old.In), max(c.Out, old.Out), max(c.Nano, old.Nano)
				return
			}
		}
	})
}

// pollCharges settles pending charges while this node leads the control shard. A slow origin delays only its credential.
func (n *Proxy) pollCharges() {
	var busy sync.Map              // names of the credentials that are being polled
	var delayed sync.Map           // times that origins have asked for, by charge, until they are in nextPoll
	nextPoll := map[uint64]int64{} // by charge
	n.Every(time.Second, func() {
		if leader, _ := n.Leaders.Of(spec.ControlShard); leader != n.ID.RaftID || fleet.ClusterPaused(n.Router) {
			return
		}
		now, planned, due := n.LedgerMillis(), nextPoll, map[string][]*control.Charge{}
		nextPoll = map[uint64]int64{}
		for _, x := range n.pendingCharges() {
			name, age := x.Call.Credential, now-x.Call.Millis
			_, polling := busy.Load(name)
			if until, ok := delayed.LoadAndDelete(x.ID); ok {
				planned[x.ID] = max(planned[x.ID], until.(int64))
			}
			nextPoll[x.ID] = planned[x.ID]
			if !polling && now >= planned[x.ID] {
				due[name] = append(due[name], x)
				nextPoll[x.ID] = now + max(min(age/2, pollMillis), age/pollAgePart)
			}
		}
		for name, list := range due {
			busy.Store(name, true)
			n.Background(func() {
				defer busy.Delete(name)
				for _, x := range list {
					if b := n.settle(n.Ctx, x); b.Shared {
						route.Sleep(n.Ctx, b.Delay)
					} else if b.Delay > 0 {
						delayed.Store(x.ID, n.LedgerMillis()+b.Delay.Milliseconds())
					}
				}
			})
		}
	})
}

// settleRequested reads the usage of a pending result before the caller can act on that result, or delete it.
func (n *Proxy) settleRequested(c *call) {
	if c.in.Method == http.MethodPost || !storedResult.MatchString(c.place.escaped) {
		return
	}
	path := strings.TrimSuffix(c.place.escaped, "/results")
	for _, x := range n.pendingCharges() {
		if rest, ok := strings.CutPrefix(x.Pending, path); ok && x.Call.Credential == c.name && (rest == "" || rest[0] == '?' || rest[0] == '#') {
			n.settle(c.in.Context(), x)
		}
	}
}

// settle replaces a pending charge with the origin's usage, if that is available. It returns the delay that the origin asks for.
func (n *Proxy) settle(ctx context.Context, x *control.Charge) dial.Backoff {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	old, reason := &x.Call, "reported by the origin"
	usage, err := n.storedUsage(ctx, x)
	if err != nil {
		if age := n.LedgerMillis() - old.Millis; age < missingMillis || err != errNoUsage && age < pendingMillis {
			return dial.BackoffIn(err)
		}
		usage = metering.Charge{Model: old.Model, In: old.In, Out: old.Out, Nano: old.Nano, Estimated: true, Unpriced: old.Unpriced}
		reason = errNoUsage.Error()
	}
	o, err := n.Commit(n.Ctx, spec.ControlShard, &control.ChargeAdjust{ID: x.ID, Model: shorten(usage.Model), In: usage.In, Out: usage.Out, Nano: usage.Nano,
		Estimated: usage.Estimated, Unpriced: usage.Unpriced, Settles: true, By: n.ID.NodeID, Reason: reason}, problem.RefusedChange)
	if err == nil && !o.Replayed { // after an error, the next poll tries again
		n.count(old.Fleet, old.Credential, &usage)
	}
	return dial.Backoff{}
}

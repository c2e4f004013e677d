package proxy

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/egress/budget"
	"github.com/quorate/quorate/node/internal/egress/credential"
	"github.com/quorate/quorate/node/internal/egress/dial"
	"github.com/quorate/quorate/node/internal/egress/mcpwire"
	"github.com/quorate/quorate/node/internal/egress/metering"
	"github.com/quorate/quorate/node/internal/outage"
	"github.com/quorate/quorate/node/internal/problem"
)

// call is the state of an in-flight proxied call.
type call struct {
	n      *Proxy
	who    worker
	tasks  heldTasksRequest // selects the tasks that the call may belong to
	name   string           // credential name
	of     *credential.Parsed
	quote  metering.Quote
	taken  *budget.Ticket
	place  proxyPath
	origin *url.URL
	header string // name of the header that carries the secret
	value  string
	secret string
	token  string // the caller's token

	searched  chan struct{} // closed after the search for the payer; nil if there is none
	runsAlone atomic.Bool   // the search has found no other task; see payer.go

	namedCustomer     string // from customerHeader
	addsCustomer      bool   // who.Customer comes from the header, not from a task
	customerIsCertain bool   // every task that the call may belong to has who.Customer

	in      *http.Request // the caller's request
	trusted bool          // the origin may have a private address
	probeAt int64         // when the call became the probe of a hold; 0 if it is none

	began    time.Time
	admitted time.Time
	timer    *time.Timer // nil without Config.ResponseTimeout
	status   int
	err      error // error that the client gets instead of the origin's response
	sent     int64
	got      int64

	meter      *metering.Meter
	held       heldRequest   // has no spool if the body is streamed
	wrote      atomic.Bool   // the origin may have received the request; set by the transport
	askedUsage bool          // the proxy added stream_options to the request
	outgoing   *http.Request // as sent; nil until the origin responds

	journaled   metering.Charge // see noteProgress
	awaitsUsage atomic.Bool     // see late_usage.go

	receiver string // the task that takes on the class of the response, if any
	waitsFor string // see waitHeader

	offersCheck bool // see checkHeader

	outageReported bool
	interrupted    bool // the call has ended early, and is charged or may have run a tool
	lasting        bool // the request has failed, but not for lack of a connection

	message  *mcpwire.Message // nil unless the origin is an MCP server
	tool     *toolCall        // nil unless the message is a tool call
	resumed  *toolCall        // nil unless the request resumes the response of a tool call
	listener *listener        // nil unless the request is that of a listening MCP client
}

type callKey struct{}

// errOriginTimeout cancels a call whose origin has timed out.
var errOriginTimeout = errors.New("the origin timed out")

// Serve proxies a call. The request's context must carry an authenticated caller. If Serve returns
// an error, it has written no response, and the error is meant for the client.
func (n *Proxy) Serve(w http.ResponseWriter, r *http.Request) error {
	if strings.HasPrefix(r.URL.EscapedPath(), checkPrefix) {
		return n.serveCheck(w, r)
	}
	c, err := n.newCall(r)
	switch {
	case err != nil:
	case c.of.IsMCP():
		err = n.serveMCP(c, w, r)
	default:
		if err = n.begin(c, w, r); err == nil {
			err = n.forward(c, w, r)
		}
	}
	if err != nil {
		markError(w.Header(), c, err)
	}
	return err
}

// forward relays an admitted call.
func (n *Proxy) forward(c *call, w http.ResponseWriter, r *http.Request) (err error) {
	c.admitted = n.Cfg.Now()
	n.searchPayer(c)
	defer n.ended(c, r)
	n.settleRequested(c)
	ctx, cancel := c.originContext(context.WithValue(r.Context(), callKey{}, c))
	defer cancel(nil)
	if n.cfg.ResponseTimeout > 0 {
		c.timer = time.AfterFunc(n.cfg.ResponseTimeout, func() { cancel(errOriginTimeout) })
		defer c.timer.Stop()
	}
	_ = http.NewResponseController(w).EnableFullDuplex() // unnecessary for HTTP/2, unsupported by test recorders
	if r, err = c.prepareBody(ctx, r); err == nil {
		err = n.passResultClass(ctx, c)
	}
	if err != nil {
		failed(w, r, err)
		return c.err
	}
	n.relay.ServeHTTP(w, r)
	return c.err
}

// newCall finds the credential of a request.
func (n *Proxy) newCall(r *http.Request) (*call, error) {
	p, err := parsePath(r.URL.EscapedPath())
	if err != nil {
		return nil, err
	}
	x, err := n.secrets.Find(r.Context(), p.name)
	if err != nil {
		return nil, err
	}
	caller := api.CallerOf(r.Context())
	if err := n.checkFleet(&caller, x); err != nil {
		return nil, err
	}
	return &call{n: n, in: r, name: p.name, of: x, place: p, token: TokenOf(r), began: n.Cfg.Now()}, nil
}

// checkRequest checks what does not depend on the caller's agent.
func (n *Proxy) checkRequest(c *call, r *http.Request) error {
	p, x := c.place, c.of
	if err := fleet.CheckClusterPaused(r.Context(), n.Router); err != nil {
		return err
	}
	if p.slashes && !x.AllowsEncodedSlashes() {
		return problem.AmbiguousPath("it has an encoded slash")
	}
	if !x.Allows(r.Method, p.parts) {
		return problem.CallNotAllowed.Errorf("credential %s does not allow %.16s %.256s", p.name, r.Method, p.escaped).WithHint("%s", x.AllowHint(r.Method, p.escaped))
	}
	if r.ContentLength > n.cfg.MaxCallBytes {
		return problem.CallTooLarge(n.cfg.MaxCallBytes)
	}
	if strings.Contains(p.escaped, c.token) {
		return problem.AmbiguousPath("it contains the caller's token, which would be written to the audit log")
	}
	return nil
}

// begin authorizes a call, decrypts the secret, quotes the request and reserves budget.
func (n *Proxy) begin(c *call, w http.ResponseWriter, r *http.Request) (err error) {
	if err = n.checkRequest(c, r); err != nil {
		return err
	}
	if err = n.identify(r.Context(), c); err != nil {
		return err
	}
	if err = c.openCredential(); err != nil {
		return err
	}
	if c.tool != nil {
		if err = n.findCreator(r.Context(), c); err != nil {
			return err
		}
	}
	if err = n.findReceiver(r.Context(), c); err != nil {
		return err
	}
	if err = n.checkClasses(r.Context(), c); err != nil {
		return err
	}
	if err = n.readQuote(c, r); err == nil {
		err = n.disambiguate(r.Context(), c)
	}
	if err == nil {
		err = n.checkOneCustomer(r.Context(), c)
	}
	if err != nil {
		c.held.close()
		return err
	}
	if !c.exempt() {
		err = n.awaitOrigin(r.Context(), c)
	}
	if err == nil {
		c.taken, err = n.admit(r, c)
	}
	if err != nil {
		c.held.close()
		c.reportUnpriced(w.Header())
		n.refused(c, err)
	}
	return err
}

// openCredential decrypts the secret and checks the origin.
func (c *call) openCredential() (err error) {
	if c.header, c.value, c.secret, err = c.n.secrets.Use(c.of); err != nil {
		return err
	}
	if c.origin, err = url.Parse(c.of.Origin); err != nil {
		return problem.Internal(err)
	}
	c.trusted, err = c.n.secrets.Trusts(c.origin, c.of.FleetManaged) // the host may have been removed from the allowlist
	return err
}

// limitSilence cancels the call unless it makes progress within d, if the proxy has timeouts.
func (c *call) limitSilence(d time.Duration) {
	if c.timer != nil {
		c.timer.Reset(d)
	}
}

// wasSent reports whether the origin may have received the request.
func (c *call) wasSent() bool { return c.outgoing != nil || c.wrote.Load() }

func callOf(ctx context.Context) *call { return ctx.Value(callKey{}).(*call) }

// modifyResponse checks and sanitizes the response headers, and wraps the body to redact the secret.
func (n *Proxy) modifyResponse(r *http.Response) error {
	c := callOf(r.Request.Context())
	c.outgoing = r.Request
	c.meter.Respond(r.StatusCode, r.Header)
	if r.StatusCode == http.StatusSwitchingProtocols {
		c.lasting = true
		return problem.UpstreamFailed(c.origin.Host, errors.New("protocol upgrades are not supported"))
	}
	if err := c.rewriteLinks(r); err != nil {
		return err
	}
	if err := c.checkListening(r); err != nil {
		return err
	}
	c.status = r.StatusCode
	errorText := peekError(r, c.meter.IsModelCall())
	n.backOffIfBusy(c, r, errorText)
	c.classifyResponse(r, errorText)
	cleanResponse(r.Header, c.secret)
	c.limitSilence(n.cfg.ChunkTimeout)
	r.Trailer = nil
	return c.relayBody(r)
}

// failed is the reverse proxy's error handler. It stores the error for Serve to return.
func failed(_ http.ResponseWriter, r *http.Request, err error) {
	c := callOf(r.Context())
	var apiErr *api.Error
	var nonPublic *dial.RefusedError
	switch {
	case errors.As(err, &apiErr):
		c.err = apiErr
	case errors.Is(context.Cause(r.Context()), errOriginTimeout):
		c.err = problem.UpstreamTimeout.Errorf("%s sent no data for %s", c.origin.Host, c.n.cfg.ResponseTimeout.String())
		c.connectionFailed(r.Context())
	case r.Context().Err() != nil:
		if !errors.As(context.Cause(r.Context()), &apiErr) { // an API error as the cause means that the caller's token expired or was revoked
			apiErr = problem.UpstreamFailed(c.origin.Host, errors.New("the caller disconnected"))
		}
		c.err = apiErr
		c.noteInterruption()
	case errors.As(err, &nonPublic):
		c.err = problem.UpstreamAddressRefused.Errorf("%s: %v", c.origin.Host, nonPublic)
	default:
		fault := outage.OfError(&url.Error{Err: err}) // as a client wraps it
		c.lasting = fault == outage.NoFault
		c.err = problem.UpstreamFailed(c.origin.Host, redactError(err, c.secret))
		if fault == outage.ResponseTimeout {
			c.err = problem.UpstreamTimeout.Errorf("the connection to %s is dead: %v", c.origin.Host, redactError(err, c.secret))
		}
		if c.outgoing == nil {
			c.connectionFailed(r.Context())
		}
	}
	c.status = c.err.(*api.Error).Status
}

// redactError returns err, or a generic error if its message contains the secret.
func redactError(err error, secret string) error {
	if s := err.Error(); strings.Contains(s, secret) {
		return errors.New("the response is malformed")
	}
	return err
}

// ended determines the charge of a call, whether or not it succeeded.
func (n *Proxy) ended(c *call, r *http.Request) {
	c.meter.End(n.Cfg.Now().Sub(c.admitted))
	c.held.close()
	charge, path := c.meter.Charge(c.wasSent()), c.pendingPath(ledger.Format4)
	if charge.Estimated && r.Context().Err() != nil { // the caller has left during the response
		c.noteInterruption()
	}
	if id, pending := c.meter.Stored(); id != "" && !pending {
		n.contexts.put(c.name, id, charge.Tokens())
	}
	took := n.Cfg.Now().Sub(c.began)
	unstored := c.pendingPath(0)
	follows := unstored != path && !strings.Contains(unstored, "/batches/") && n.followed.Load() < maxFollowed
	record := c.record(charge)
	if path != "" && !strings.Contains(path, "/batches/") && c.journaled.Model == "" { // nothing is known of its usage
		n.raiseToLastSettled(&record)
	}
	if path == "" && !follows { // a counter cannot be corrected, so it waits for the settlement
		n.count(c.who.Fleet, c.name, &charge)
	}
	n.afterSearch(c, record, path, func() {
		n.observe(c, r, &charge, took)
		if follows {
			n.followed.Add(1)
			n.Background(func() { n.follow(c, charge, unstored) })
			return
		}
		n.budgets.Settle(c.taken, record, path)
	})
}

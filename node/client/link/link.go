package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Config configures a link.
type Config struct {
	// Site is a client of the site's own cluster. If that requires a token, use a cluster administrator's. An agent
	// token must name the agent link.SITE, and each effect from the hub then needs another approval at the site.
	Site *client.Client
	File File

	// Take and Send list the capabilities whose tasks go to the site and to the hub. They have the form ACTION:TARGET,
	// where either part may be *, and must not overlap. Each includes its verifier, ACTION.verify:TARGET.
	Take, Send []string

	Fleet  string       // the site's fleet that has the copies and the uploads; default that of the token
	Logger *slog.Logger // default slog.Default()
	// Dial opens connections to the hub, as in [client.Config]. Without it, the link obeys HTTPS_PROXY.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// OnStatus is called whenever the link goes online or offline. It starts offline. The link waits for the call.
	// Other programs read the status from the Links of [client.Client.Sites].
	OnStatus func(online bool)
}

// link is the state of [Run].
type link struct {
	cfg         Config
	site, hub   *end
	directions  [2]*direction
	identity    *api.SiteIdentity // with the generation that this link has created; nil before that
	problem     string            // the last one that was logged
	siteVersion string            // empty if the site's node is of 0.3.0

	firstClusterID string // of a restored site
}

// Run moves tasks between a site and its hub until ctx ends, and then returns nil. It outlasts any outage of either cluster.
// It returns an error if the configuration is invalid or a cluster refuses the link, as after "quorate site replace".
func Run(ctx context.Context, cfg Config) error {
	l, err := newLink(cfg)
	if err != nil {
		return err
	}
	defer l.hub.client.Close()
	defer l.closeBeforeStop(ctx)
	defer l.reportOffline(ctx)
	var pauses backoff
	for {
		err := l.connect(ctx)
		if isRefusal(err) {
			return err
		}
		if err == nil {
			began := time.Now()
			err = l.session(ctx)
			pauses.noteSession(began, l.directions)
		}
		if ctx.Err() != nil {
			return nil
		}
		if errors.Is(err, errContested) { // the other link waits only briefly
			pauses.reset()
		}
		l.logProblem(err)
		if !errors.Is(err, errContested) {
			l.reportOffline(ctx)
		}
		pause(ctx, pauses.next())
	}
}

// pause waits until d has passed or ctx has ended.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

func newLink(cfg Config) (*link, error) {
	if cfg.Site == nil || len(cfg.Take)+len(cfg.Send) == 0 {
		return nil, errors.New("link: the configuration needs Site, and a capability in Take or Send")
	}
	if err := cfg.File.check(); err != nil {
		return nil, fmt.Errorf("link: invalid link file: %w", err)
	}
	trust, _ := cfg.File.tls() // checked above
	hub, err := client.New(client.Config{URLs: cfg.File.Addresses, OnlyURLs: true, TLS: trust, Token: cfg.File.Token, Dial: cfg.Dial, ForLink: true})
	if err != nil {
		return nil, err
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.Default()).With("site", cfg.File.Site)
	l := &link{cfg: cfg}
	l.site = &end{name: "site", client: cfg.Site, log: cfg.Logger, ref: api.LinkRef{Site: cfg.File.Site, FleetID: cfg.Fleet}}
	l.hub = &end{name: "hub", client: hub, log: cfg.Logger, ref: api.LinkRef{Site: cfg.File.Site, FleetID: cfg.File.Site}}
	l.hub.pinned = cfg.File.Authority != ""
	l.directions = [2]*direction{newDirection(l.hub, l.site), newDirection(l.site, l.hub)}
	for i, d := range l.directions {
		d.opposite = l.directions[1-i]
	}
	return l, nil
}

// isRefusal reports whether a cluster has rejected the link itself, so that only a person can help.
func isRefusal(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	if !ok || e.Retry != api.RetryNo || e.Status >= http.StatusInternalServerError {
		return false
	}
	return e.Code != "unexpected_answer" && e.Code != "fleet_disabled" // such as a captive portal's page
}

// session runs both directions until one of them fails.
func (l *link) session(ctx context.Context) error {
	l.cfg.Logger.Info("connected to the hub", "layer", "L2")
	l.problem = ""
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	if l.cfg.OnStatus != nil {
		l.cfg.OnStatus(true)
		defer l.cfg.OnStatus(false)
	}
	var running sync.WaitGroup
	running.Go(func() { l.reportOnline(ctx) })
	for _, d := range l.directions {
		running.Go(func() { stop(d.run(ctx)) })
	}
	running.Wait()
	return context.Cause(ctx)
}

// logProblem logs the start of an outage, and each change of its kind.
func (l *link) logProblem(err error) {
	kind := "no response"
	if e, ok := errors.AsType[*api.Error](err); ok {
		kind = e.Code
	}
	if kind != l.problem {
		l.cfg.Logger.Warn("the link is down; retrying", "layer", "L2", "error", err)
	}
	l.problem = kind
}

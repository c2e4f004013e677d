package durable

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptrace"
	"os"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	defaultPatience = 30 * time.Second
	logInterval     = 30 * time.Second       // between repeated warnings about connections
	retryPause      = 200 * time.Millisecond // after the client has used up its own retries
)

// Config configures an [App]. Zero fields take the default.
type Config struct {
	client.Connection
	// Fleet is the fleet to submit to and to work for; default the token's.
	Fleet string
	// Patience is how long a request is retried; default QUORATE_PATIENCE or 30 s. Workers and
	// [Handle.Result] retry until their context ends.
	Patience time.Duration
	// OnlyURLs disables failover to nodes that the cluster lists.
	OnlyURLs bool
}

// App is a connection to a cluster, and the handlers that a worker runs. It is safe for concurrent use.
type App struct {
	client *client.Client
	fleet  string
	log    *slog.Logger

	mu struct {
		sync.Mutex
		performers map[string]performer // by capability
		running    int
		warned     map[string]time.Time // by address, or "" for other failures
	}
}

// New returns an App. It connects on first use.
func New(cfg Config) (*App, error) {
	c, err := cfg.Config()
	if err != nil {
		return nil, err
	}
	if c.Patience = cmp.Or(cfg.Patience, c.Patience); c.Patience == 0 && os.Getenv("QUORATE_PATIENCE") == "" {
		c.Patience = defaultPatience
	}
	c.OnlyURLs, c.StayBehindProxy = cfg.OnlyURLs, true
	app := &App{fleet: cfg.Fleet, log: cmp.Or(cfg.Logger, slog.Default())}
	app.mu.performers, app.mu.warned = map[string]performer{}, map[string]time.Time{}
	if app.client, err = client.New(c); err != nil {
		return nil, err
	}
	return app, nil
}

// Client returns the app's client, for the operations that this package does not wrap.
func (app *App) Client() *client.Client { return app.client }

func (app *App) add(capability string, p performer) {
	app.mu.Lock()
	defer app.mu.Unlock()
	if app.mu.running > 0 {
		panic("durable: the app is already running; declare " + capability + " before Run")
	}
	if app.mu.performers[capability] != nil {
		panic("durable: " + capability + " already has a handler")
	}
	app.mu.performers[capability] = p
}

// traced returns a context that logs why a connection could not be made, while the client retries.
func (app *App) traced(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSDone:          func(info httptrace.DNSDoneInfo) { app.warn("", info.Err) },
		ConnectDone:      func(_, addr string, err error) { app.warn(addr, err) },
		TLSHandshakeDone: func(_ tls.ConnectionState, err error) { app.warn("", err) },
	})
}

func (app *App) warn(addr string, err error) {
	if err == nil || errors.Is(err, context.Canceled) {
		return
	}
	app.mu.Lock()
	due := time.Since(app.mu.warned[addr]) >= logInterval
	if due {
		app.mu.warned[addr] = time.Now()
	}
	app.mu.Unlock()
	if due {
		app.log.Warn("a request to the cluster failed", "layer", "L2", "error", err)
	}
}

// persist repeats a request until it succeeds, is rejected or ctx ends.
func persist[T any](ctx context.Context, app *App, request func(context.Context) (T, error)) (T, error) {
	for {
		v, err := request(app.traced(ctx))
		if err == nil || rejection(err) != nil {
			return v, err
		}
		if ctx.Err() == nil {
			app.warn("", err)
		}
		if !pause(ctx, retryPause) {
			return v, fmt.Errorf("%w (last: %v)", context.Cause(ctx), err)
		}
	}
}

// rejection returns err's API error if repeating the request would not help.
func rejection(err error) *api.Error {
	if e, ok := errors.AsType[*api.Error](err); ok && e.Retry == api.RetryNo {
		return e
	}
	return nil
}

// pause returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

package durable

import (
	"context"
	"log/slog"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable/internal/bridge"
)

type submittable interface {
	submission(input any, options []Option) (*App, api.TaskSpec, error)
	runSpec(key string) (*App, api.TaskSpec, error)
}

func init() {
	bridge.Submission = func(declared, input, options any) (any, api.TaskSpec, error) {
		return declared.(submittable).submission(input, options.([]Option))
	}
	bridge.Key = func(declared any, key string) (any, api.TaskSpec, error) { return declared.(submittable).runSpec(key) }
	bridge.Handler = func(app any, action, target string) bridge.Attempt { return app.(*App).testHandler(action, target) }
	bridge.Declaration = func(app any, capability string) api.Declaration { return app.(*App).declaration(capability) }
	bridge.Logger = func(app any) *slog.Logger { return app.(*App).log }
}

func (d *Declared[In, Out]) submission(input any, options []Option) (*App, api.TaskSpec, error) {
	in, _ := input.(In) // fails only for a nil interface
	s, err := d.settings(in, forSubmit, options)
	if err == nil {
		err = checkPayload("input", in)
	}
	return d.app, s.spec, err
}

func (d *Declared[In, Out]) runSpec(key string) (*App, api.TaskSpec, error) {
	in, err := d.sendRequest(context.Background(), key, "message", nil, nil)
	return d.app, in.Task, err
}

func (app *App) testHandler(action, target string) bridge.Attempt {
	app.mu.Lock()
	defer app.mu.Unlock()
	p := findPerformer(app.mu.performers, action, target)
	if p == nil {
		return nil
	}
	return func(ctx context.Context, c *client.Client, l api.Lease, idle func(uint64), now func() time.Time) {
		tested := &App{client: c, reporter: app.reporter, strict: true, isOutage: app.isOutage, middleware: app.middleware}
		tested.disableUnwindWaits = app.disableUnwindWaits
		a := newAttempt(tested, "test", l, func() {})
		a.reportIdle = idle
		a.clock = now
		a.version = app.testVersion
		_ = a.perform(ctx, ctx, p) // the runner has seen every rejection
	}
}

// inTest reports whether the test runner runs the attempt, which may be nil.
func (a *Attempt) inTest() bool { return a != nil && a.reportIdle != nil }

// clientFor keeps the requests of a handler under test away from a real cluster.
func (app *App) clientFor(ctx context.Context) *client.Client {
	if a := Current(ctx); a.inTest() {
		return a.app.client
	}
	return app.client
}

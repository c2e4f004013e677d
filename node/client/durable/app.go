package durable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const defaultPatience = 30 * time.Second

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
	// Client, if set, is used instead of a new one. Connection's address and credentials, Patience and
	// OnlyURLs must then be zero.
	Client *client.Client
	// Strict stops a task if the code that saved a step replays it with another input, or if a value loses data in JSON.
	// Otherwise these are warnings. QUORATE_STRICT=1 sets it too, also under [client.Client.Work].
	Strict bool
	// OutageWait is the default of the option [OutageWait] for the app's handlers. Set it in every new application.
	OutageWait time.Duration
	// IsOutage classifies the error of a handler or of a step's function. If it has not decided, or panics, the built-in
	// rules apply. It never gets a [*StepError] or a [client.Permanent] error, and must be safe for concurrent use.
	IsOutage func(err error) (outage, decided bool)
	// Middleware surrounds the app's attempts and steps. The first is the outermost.
	Middleware []Middleware
	// PublicURL is where other services reach the nodes, for the URLs of [Callback]; default QUORATE_PUBLIC_URL.
	PublicURL string
	// DisableUnwindWaits keeps a step's function running while an inner step waits for a budget, a pause or an approval,
	// until the task's other steps have finished. The function then keeps its locks, so steps that share one can deadlock.
	DisableUnwindWaits bool
	// IdentifyProcess lets a worker that has reconnected keep its leases when a frozen or partitioned node returns and sees
	// the old connection close. While a node is frozen, a crashed worker's leases can end about 0.1 s later.
	IdentifyProcess bool
}

func strictByDefault() bool { return os.Getenv("QUORATE_STRICT") == "1" }

// App is a connection to a cluster, and the handlers that a worker runs. It is safe for concurrent use.
type App struct {
	client     *client.Client
	fleet      string
	strict     bool
	outageWait time.Duration
	isOutage   func(error) (outage, decided bool)
	middleware []Middleware
	publicURL  string
	*reporter

	disableUnwindWaits bool
	identifyProcess    bool

	testVersion string // makes each app other code for the test runner

	mu struct {
		sync.Mutex
		performers map[string]performer              // by capability
		options    map[string]func() api.Declaration // by capability; nil for a verifier
		running    int
		setup      []func(context.Context) error // puts a limit or a schedule, when a worker starts
	}
}

// New returns an App. It connects on first use.
func New(cfg Config) (app *App, err error) {
	if err := checkOutageWait(cfg.OutageWait); err != nil {
		return nil, fmt.Errorf("durable: %w", err)
	}
	app = &App{client: cfg.Client, fleet: cfg.Fleet, outageWait: cfg.OutageWait, reporter: newReporter(cmp.Or(cfg.Logger, slog.Default()))}
	if cfg.PublicURL != "" && !publicURLPattern.MatchString(cfg.PublicURL) {
		return nil, fmt.Errorf("durable: PublicURL is %q; use %s", cfg.PublicURL, publicURLRemedy)
	}
	app.publicURL = cmp.Or(cfg.PublicURL, os.Getenv(publicURLVariable))
	app.isOutage = cfg.IsOutage
	app.disableUnwindWaits = cfg.DisableUnwindWaits
	app.identifyProcess = cfg.IdentifyProcess
	app.middleware = slices.Clone(cfg.Middleware)
	app.strict = cfg.Strict || strictByDefault()
	app.mu.performers = map[string]performer{}
	app.mu.options = map[string]func() api.Declaration{}
	app.testVersion = randomName()
	if app.client == nil {
		app.client, err = cfg.newClient()
	} else if len(cfg.URLs) > 0 || cfg.Token != "" || cfg.CA != "" || cfg.Login != "" || cfg.Patience != 0 || cfg.OnlyURLs {
		err = errors.New("durable: set either Client or the connection's settings")
	}
	if err != nil {
		return nil, err
	}
	return app, nil
}

func (cfg Config) newClient() (*client.Client, error) {
	c, err := cfg.Config()
	if err != nil {
		return nil, err
	}
	if c.Patience = cmp.Or(cfg.Patience, c.Patience); c.Patience == 0 && os.Getenv("QUORATE_PATIENCE") == "" {
		c.Patience = defaultPatience
	}
	c.OnlyURLs, c.StayBehindProxy = cfg.OnlyURLs, true
	return client.New(c)
}

// Client returns the app's client, for the operations that this package does not wrap.
func (app *App) Client() *client.Client { return app.client }

func (app *App) onStart(put func(context.Context) error) {
	app.mu.Lock()
	defer app.mu.Unlock()
	app.mu.setup = append(app.mu.setup, put)
}

func (app *App) add(capability string, options func() api.Declaration, p performer) {
	app.mu.Lock()
	defer app.mu.Unlock()
	if app.mu.running > 0 {
		panic("durable: the app is already running; declare " + capability + " before Run")
	}
	if app.mu.performers[capability] != nil {
		panic("durable: " + capability + " already has a handler")
	}
	app.mu.performers[capability] = p
	app.mu.options[capability] = options
}
